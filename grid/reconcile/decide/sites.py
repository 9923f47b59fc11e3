"""Derive each GridSite's phase from its trust, probes and mesh membership.

    Pending      not seen yet
    Discovered   a mesh member without a known gateway address
    Connecting   identity not verified
    Active       presented a trusted certificate
    Unreachable  was Active, then failed three probes
    Left         announced that it left

Only a verified certificate makes a site Active. A wrong certificate revokes that at once. One or two
connection failures do not, unless gossip has declared the site dead. Nor does a problem with our own
certificate.
"""

from grid.crd.site import GridSite
from grid.mesh.addresses import split
from grid.mesh.model import Membership, SiteMember
from grid.mesh.site_trust import ca_identity, revoked_by
from grid.reconcile.decide.messages import PROBE_ERRORS
from grid.reconcile.observed_state import (
    CONNECTION_ERRORS,
    IdentityCheck,
    ObservedState,
    SiteProbe,
    TlsResult,
)
from grid.scoring.distance import SiteLocation
from grid.scoring.health import ProviderPhase
from grid.seal.chain import authorities
from praxis_frozen import Frozen

ACTIVE = "Active"
GATEWAY_UNREACHABLE = "GatewayUnreachable"
# The condition of a discovered site that states another region than the one that it is bound to.
REGION_CONDITION = "RegionAccepted"
_UNDECIDED = frozenset({"AwaitingProbe", "AwaitingIdentityCheck", "OwnIdentityUnusable", *CONNECTION_ERRORS})
# Allowed phase transitions. Active and Left are reachable from every phase.
TRANSITIONS: dict[str, frozenset[str]] = {
    "Pending": frozenset({"Discovered", "Connecting", "Active", "Left"}),
    "Discovered": frozenset({"Connecting", "Active", "Left"}),
    "Connecting": frozenset({"Discovered", "Active", "Left"}),
    "Active": frozenset({"Discovered", "Connecting", "Unreachable", "Left"}),
    "Unreachable": frozenset({"Discovered", "Connecting", "Active", "Left"}),
    "Left": frozenset({"Discovered", "Connecting", "Active"}),
}


class SiteState(Frozen):
    """A GridSite's phase, with its reason and any error message.

    Only an Active site gets traffic. Even an Active site may have an error message.
    """

    phase: str
    reason: str
    message: str = ""

    @property
    def verified(self) -> bool:
        return self.phase == ACTIVE

    @property
    def is_distrusted(self) -> bool:
        """Whether the site has left or failed verification, as opposed to not being verified yet."""
        return self.phase == "Left" or (self.phase == "Connecting" and self.reason not in _UNDECIDED)


def location_of(site: GridSite) -> SiteLocation:
    """Return a GridSite's region, zone and sovereignty zone, from its spec.

    The region and zone are empty if the site gossips a region that it was not granted, as a false
    `RegionAccepted` condition shows.
    """
    spec = site.spec
    for condition in site.status.conditions if site.status else ():
        if condition.type == REGION_CONDITION and condition.status == "False":
            return SiteLocation(site.metadata.name, sovereignty_zone=spec.sovereignty_zone or "")
    return SiteLocation(site.metadata.name, spec.region or "", spec.zone or "", spec.sovereignty_zone or "")


def evaluate_sites(observed: ObservedState) -> dict[str, SiteState]:
    """Return the state of every GridSite, by name."""
    networks = {network.metadata.name for network in observed.networks}
    with_status_endpoint = {
        ref.local_site_name or network.metadata.name
        for network in observed.networks
        for ref in network.spec.gateway_refs
        if ref.status_endpoint
    }
    states = {}
    for site in observed.sites:
        name, network = site.metadata.name, site.spec.grid_network_ref
        state = evaluate_site(site, observed)
        if site.metadata.deletion_message:
            state = SiteState("Left", "BeingDeleted", site.metadata.deletion_message)
        elif networks.isdisjoint(site.networks) and f"GridNetwork {network}" not in observed.unreadable:
            state = SiteState(state.phase, "NetworkMissing", f"GridNetwork {network} does not exist")
        elif state.reason == "AwaitingProbe" and site.endpoint is None and name not in with_status_endpoint:
            message = "no gatewayEndpoint or statusEndpoint to probe; an edge site works without one"
            state = SiteState(state.phase, "AwaitingAddress", message)
        states[name] = state
    return states


def evaluate_site(site: GridSite, observed: ObservedState) -> SiteState:
    """Derive a site's phase from its spec, probe results and membership."""
    before = site.status.phase if site.status else "Pending"
    member = observed.members.get(observed.mesh_key(site))
    if _has_left(site, member, observed):
        return SiteState("Left", "Left", "the site left the grid")
    if network := revoked_by(site, observed.networks):
        return SiteState("Connecting", "Revoked", f"GridNetwork {network} lists it in trust.revokedSites")
    ca = ca_identity(site, observed.networks)
    if ca is not None and not authorities(ca.bundle):
        why = f"trust.caBundle of GridNetwork {site.spec.grid_network_ref} must hold only PEM certificates"
        return SiteState("Connecting", TlsResult.TRUST_MATERIAL_INVALID, why)
    if site.metadata.name == observed.site:
        state = _local_state(site, before, observed.identity)
        if state.verified and _is_local_gateway_down(site, observed.site_probes.get(observed.site)):
            why = "cannot connect to gatewayEndpoint, so no gateway can use this site's providers through it"
            return SiteState(ACTIVE, GATEWAY_UNREACHABLE, why)
        return state
    blocked = _check_endpoint(site, member) or (None if ca else _check_pins(site))
    if blocked is not None:
        return blocked
    probe = observed.site_probes.get(site.metadata.name)
    if probe is not None and _is_local_failure(probe, observed.identity):
        return _state_without_probe(site, before, member, observed.site)
    return _state_from_probe(before, probe, member)


def _has_left(site: GridSite, member: SiteMember | None, observed: ObservedState) -> bool:
    """Return whether a site has left the grid.

    A stored Left phase lasts across restarts if there is a mesh to rejoin through.
    """
    if member is not None:
        return member.state is Membership.LEFT
    left = site.status is not None and site.status.phase == "Left"
    return left and any(map(observed.has_mesh, site.networks)) and site.metadata.name != observed.site


# The local certificate is unreadable, as opposed to wrong.
_UNREADABLE = frozenset({TlsResult.TRUST_MATERIAL_MISSING, TlsResult.TRUST_MATERIAL_INVALID})


def _local_state(site: GridSite, before: str, identity: IdentityCheck | None) -> SiteState:
    """Verify the local site from its mounted certificate, without needing any peer."""
    if identity is None:
        return SiteState(before, "AwaitingIdentityCheck")
    if identity.found is TlsResult.VERIFIED:
        return SiteState(ACTIVE, "IdentityVerified")
    if identity.found in _UNREADABLE and before == ACTIVE and _status_is_current(site):
        return SiteState(ACTIVE, identity.found, identity.detail)
    return SiteState("Connecting", identity.found, identity.detail)


def _is_local_gateway_down(site: GridSite, probe: SiteProbe | None) -> bool:
    """Return whether this site's own provider gateway is unreachable.

    Until its probes decide, the stored status is used.

    Many load balancers drop packets from their own cluster, so timeouts count only after a connection worked.
    """
    if probe is None or probe.health.phase is ProviderPhase.PENDING:
        return (
            site.status is not None and site.status.reason == GATEWAY_UNREACHABLE and _status_is_current(site)
        )
    errors = CONNECTION_ERRORS if probe.ever_connected else {TlsResult.CONNECTION_FAILED}
    return probe.health.phase is ProviderPhase.UNAVAILABLE and probe.found in errors


def _check_endpoint(site: GridSite, member: SiteMember | None) -> SiteState | None:
    """Return the not-Active state of a site whose gateway endpoint is missing, malformed or plaintext.

    Returns None if the endpoint is usable, or if an edge site has none.
    """
    endpoint = site.endpoint
    if endpoint is None and site.spec.role != "edge":
        if member is None:
            return SiteState("Pending", "AwaitingDiscovery")
        return SiteState("Discovered", "GatewayAddressMissing", "the site's gateway address is not known yet")
    if endpoint is not None and split(endpoint.address) is None:
        return SiteState("Connecting", "GatewayAddressInvalid", "gatewayEndpoint.address must be host:port")
    if endpoint is not None and endpoint.tls.mode == "Plaintext":
        return SiteState(
            "Connecting",
            "IdentityVerificationRequired",
            "tls.mode Plaintext cannot verify identity: use Mutual",
        )
    return None


def _check_pins(site: GridSite) -> SiteState | None:
    """Return a Connecting state if a site's certificate pins or server name are missing or unsupported.

    Returns None if these settings allow a probe to verify the site.
    """
    trust, endpoint = site.spec.trust, site.endpoint
    if trust is not None and trust.cert_fingerprint is not None:
        return SiteState(
            "Connecting",
            TlsResult.TRUST_MATERIAL_INVALID,
            "certFingerprint is not supported: use canonicalFingerprints",
        )
    if trust is None or trust.canonical_fingerprints is None:
        return SiteState(
            "Connecting",
            TlsResult.TRUST_MATERIAL_MISSING,
            "set trust.canonicalFingerprints to verify the site, "
            "or its GridNetwork's trust if its name has no dot",
        )
    if endpoint is not None and endpoint.tls.server_name is None:
        return SiteState(
            "Connecting", TlsResult.TRUST_MATERIAL_MISSING, "set tls.serverName to verify the site"
        )
    return None


# Probe results that a bad local certificate or CA can also cause.
_AMBIGUOUS = frozenset({TlsResult.UNTRUSTED_ISSUER, TlsResult.TLS_PROTOCOL_ERROR})


def _is_local_failure(probe: SiteProbe, identity: IdentityCheck | None) -> bool:
    """Return whether a gateway probe may have failed because of this site's own certificate or CA.

    Such a failure says nothing about the probed site, so it must not stop the traffic to that site.
    """
    is_broken = identity is not None and identity.found is not TlsResult.VERIFIED
    return probe.found is TlsResult.TRUST_MATERIAL_MISSING or (is_broken and probe.found in _AMBIGUOUS)


def _state_without_probe(site: GridSite, before: str, member: SiteMember | None, own: str) -> SiteState:
    """Return a site's state while it cannot be probed because the local certificate is unusable.

    A site that was already verified stays Active, unless it is dead or its spec has changed.
    """
    why = f"cannot probe the site because the local certificate is unusable: see GridSite {own}"
    if before == "Unreachable" or (before == ACTIVE and _is_dead(member)):
        return SiteState("Unreachable", "OwnIdentityUnusable", why)
    if before == ACTIVE and _status_is_current(site):
        return SiteState(ACTIVE, TlsResult.VERIFIED)
    return SiteState("Connecting", "OwnIdentityUnusable", why)


def _status_is_current(site: GridSite) -> bool:
    """Return whether a GridSite's status was written for its current spec (`metadata.generation`).

    An older status proves nothing, because the pins may have been edited since the site was verified.
    """
    return site.status is not None and site.status.observed_generation == site.metadata.generation


def _state_from_probe(before: str, probe: SiteProbe | None, member: SiteMember | None) -> SiteState:
    """Derive another site's state from its latest gateway probe and its previous phase, *before*.

    A wrong certificate ends the Active phase at once. Connection errors do so only after several failures in
    a row, or if gossip has declared the site dead.
    """
    if probe is None:
        # A restarted operator keeps the stored phase until its first probe.
        if before == "Unreachable":
            return SiteState(before, "AwaitingProbe")
        return (
            SiteState(ACTIVE, TlsResult.VERIFIED)
            if before == ACTIVE
            else SiteState("Connecting", "AwaitingProbe")
        )
    if probe.found is TlsResult.VERIFIED:
        return SiteState(ACTIVE, TlsResult.VERIFIED)
    if probe.found not in CONNECTION_ERRORS:
        return SiteState("Connecting", probe.found, PROBE_ERRORS[probe.found])
    if before not in {ACTIVE, "Unreachable"}:
        return SiteState("Connecting", probe.found, PROBE_ERRORS[probe.found])
    lost = probe.health.phase is ProviderPhase.UNAVAILABLE or _is_dead(member)
    if before == "Unreachable" or lost:
        return SiteState("Unreachable", probe.found, PROBE_ERRORS[probe.found])
    return SiteState(ACTIVE, TlsResult.VERIFIED)


def _is_dead(member: SiteMember | None) -> bool:
    return member is not None and member.state is Membership.DEAD
