"""Derive each GridSite's phase from its pins, probes and mesh membership.

    Pending      not seen yet
    Discovered   a mesh member without a known gateway address
    Connecting   identity not verified
    Active       presented a pinned certificate
    Unreachable  was Active, then failed three probes
    Left         announced that it left

Only a verified certificate makes a site Active. A wrong certificate revokes that at once. One or two
connection failures do not, nor does a problem with our own certificate.
"""

from __future__ import annotations

from dataclasses import dataclass

from grid.crd.site import GridSite
from grid.mesh.addresses import split
from grid.reconcile.sentences import UNPROVED
from grid.reconcile.world import UNREACHED, Identified, Member, Membership, Reach, Trust, World
from grid.scoring.health import Phase

ACTIVE = "Active"
# Allowed phase transitions. Active and Left are reachable from every phase.
MOVES: dict[str, frozenset[str]] = {
    "Pending": frozenset({"Discovered", "Connecting", "Active", "Left"}),
    "Discovered": frozenset({"Connecting", "Active", "Left"}),
    "Connecting": frozenset({"Discovered", "Active", "Left"}),
    "Active": frozenset({"Discovered", "Connecting", "Unreachable", "Left"}),
    "Unreachable": frozenset({"Discovered", "Connecting", "Active", "Left"}),
    "Left": frozenset({"Discovered", "Connecting", "Active"}),
}


@dataclass(frozen=True, slots=True)
class Standing:
    """A site's phase and reason. Only verified sites get traffic; they may still have an error message."""

    phase: str
    reason: str
    message: str = ""

    @property
    def verified(self) -> bool:
        return self.phase == ACTIVE


def standing(site: GridSite, world: World) -> Standing:
    """Derive a site's phase from its spec, probe results and membership."""
    before = site.status.phase if site.status else "Pending"
    member = world.members.get((site.spec.grid_network_ref, site.metadata.name))
    if _has_left(site, member, world):
        return Standing("Left", "Left", "the site left the grid")
    if site.metadata.name == world.site:
        return _own(site, before, world.identity)
    unproved = _unproved(site, member)
    if unproved is not None:
        return unproved
    reach = world.reached.get(site.metadata.name)
    if reach is not None and _is_ours(reach, world.identity):
        return _unasked(site, before, member, world.site)
    return _probed(before, reach, member)


def _has_left(site: GridSite, member: Member | None, world: World) -> bool:
    """Check whether a site has left. Left persists across restarts if there is a mesh to rejoin through."""
    if member is not None:
        return member.state is Membership.LEFT
    left = site.status is not None and site.status.phase == "Left"
    return left and world.has_mesh(site.spec.grid_network_ref) and site.metadata.name != world.site


# The local certificate is unreadable, as opposed to wrong.
_UNREADABLE = frozenset({Trust.TRUST_MATERIAL_MISSING, Trust.TRUST_MATERIAL_INVALID})


def _own(site: GridSite, before: str, identity: Identified | None) -> Standing:
    """Verify the local site from its mounted certificate, without needing any peer."""
    if identity is None:
        return Standing(before, "AwaitingIdentityCheck")
    if identity.found is Trust.VERIFIED:
        return Standing(ACTIVE, "IdentityVerified")
    if identity.found in _UNREADABLE and before == ACTIVE and _is_as_proved(site):
        return Standing(ACTIVE, identity.found, identity.detail)
    return Standing("Connecting", identity.found, identity.detail)


def _unproved(site: GridSite, member: Member | None) -> Standing | None:
    """Return the state of a site whose spec does not allow a probe, or None if it does."""
    trust = site.spec.trust
    endpoint = site.endpoint
    if endpoint is None and site.spec.role != "edge":
        if member is None:
            return Standing("Pending", "AwaitingDiscovery")
        return Standing("Discovered", "GatewayAddressMissing", "the site's gateway address is not known yet")
    if endpoint is not None and split(endpoint.address) is None:
        return Standing("Connecting", "GatewayAddressInvalid", "gatewayEndpoint.address must be host:port")
    if endpoint is not None and endpoint.tls.mode == "Plaintext":
        return Standing(
            "Connecting",
            "IdentityVerificationRequired",
            "tls.mode Plaintext cannot verify identity: use Mutual",
        )
    if trust is not None and trust.cert_fingerprint is not None:
        return Standing(
            "Connecting",
            Trust.TRUST_MATERIAL_INVALID,
            "certFingerprint is not supported: use canonicalFingerprints",
        )
    if trust is None or trust.canonical_fingerprints is None:
        return Standing(
            "Connecting", Trust.TRUST_MATERIAL_MISSING, "set trust.canonicalFingerprints to verify the site"
        )
    if endpoint is not None and endpoint.tls.server_name is None:
        return Standing("Connecting", Trust.TRUST_MATERIAL_MISSING, "set tls.serverName to verify the site")
    return None


# Probe results that a bad local certificate or CA can also cause.
_DOUBTFUL = frozenset({Trust.UNTRUSTED_ISSUER, Trust.TLS_PROTOCOL_ERROR})


def _is_ours(reach: Reach, identity: Identified | None) -> bool:
    """Check whether our own TLS material failed the probe. A broken Secret must not close other sites."""
    is_broken = identity is not None and identity.found is not Trust.VERIFIED
    return reach.found is Trust.TRUST_MATERIAL_MISSING or (is_broken and reach.found in _DOUBTFUL)


def _unasked(site: GridSite, before: str, member: Member | None, own: str) -> Standing:
    """Keep a site's earlier verification while the local certificate is unusable."""
    why = f"cannot probe the site because the local certificate is unusable: see GridSite {own}"
    if before == "Unreachable" or (before == ACTIVE and _is_dead(member)):
        return Standing("Unreachable", "OwnIdentityUnusable", why)
    if before == ACTIVE and _is_as_proved(site):
        return Standing(ACTIVE, Trust.VERIFIED)
    return Standing("Connecting", "OwnIdentityUnusable", why)


def _is_as_proved(site: GridSite) -> bool:
    """Check that the status is for the current generation, since edited pins have not been verified."""
    return site.status is not None and site.status.observed_generation == site.metadata.generation


def _probed(before: str, reach: Reach | None, member: Member | None) -> Standing:
    if reach is None:
        # A restarted operator keeps the stored phase until its first probe.
        if before == "Unreachable":
            return Standing(before, "AwaitingProbe")
        return (
            Standing(ACTIVE, Trust.VERIFIED) if before == ACTIVE else Standing("Connecting", "AwaitingProbe")
        )
    if reach.found is Trust.VERIFIED:
        return Standing(ACTIVE, Trust.VERIFIED)
    if reach.found not in UNREACHED:
        return Standing("Connecting", reach.found, UNPROVED[reach.found])
    if before not in {ACTIVE, "Unreachable"}:
        return Standing("Connecting", reach.found, UNPROVED[reach.found])
    lost = reach.health.phase is Phase.UNAVAILABLE or _is_dead(member)
    if before == "Unreachable" or lost:
        return Standing("Unreachable", reach.found, UNPROVED[reach.found])
    return Standing(ACTIVE, Trust.VERIFIED)


def _is_dead(member: Member | None) -> bool:
    return member is not None and member.state is Membership.DEAD
