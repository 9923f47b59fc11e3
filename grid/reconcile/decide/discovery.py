"""Create, update and delete GridSites from gossip.

Sites are auto-discovered only in networks with the opt-in label. In a network with `trust`, a member must
have signed with a certificate from its CA. Elsewhere a new site stays Connecting until an administrator pins
its certificate. A trusted site never chooses its sovereignty zone or labels. Its region and zone are those
that `trust.grants` or the CA granted, or else those that it stated when it was discovered. An unpinned site
is deleted when it leaves, unless it could then return in another region. For a manually created GridSite, the
operator only maintains the gateway endpoint. It never changes or deletes what someone else declared.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace

from grid.contract.names import (
    FIELD_MANAGER,
    LABEL_AUTO_DISCOVER,
    LABEL_AUTO_DISCOVERED,
    LABEL_MANAGED_BY,
    LABEL_NETWORK,
    label_value,
)
from grid.crd.ownership import FieldPath
from grid.crd.site import GridSite
from grid.mesh.model import Membership, SignatureResult, SiteMember
from grid.mesh.site_trust import ca_identity, listed_grants
from grid.reconcile.actions import RemoveSite, WriteSite
from grid.reconcile.decide import site_fields as fields
from grid.reconcile.observed_state import ObservedState
from grid.seal.chain import granted
from grid.seal.grant import NO_GRANT, Grant

# A Kubernetes name (RFC 1123 subdomain), and `host:port`.
_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?", re.ASCII)
_ADDRESS = re.compile(r"[A-Za-z0-9.\-:\[\]]{1,253}:[0-9]{1,5}", re.ASCII)
_ROLES = {"provider", "edge", "combined"}
# The SWIM tombstone TTL. An operator that has run for less may not have heard of a site yet.
TOMBSTONE_TTL_S = 3600.0


def site_writes(observed: ObservedState) -> Iterator[WriteSite]:
    """Yield the GridSite writes for newly discovered sites, and for changes to known ones.

    A discovered site's role, location, labels and gateway endpoint follow its gossip and its grant. For the
    local site and for a manually created GridSite, only the endpoint is updated.
    """
    sites = {site.metadata.name: site for site in observed.sites}
    yield from _update_local_site(sites.get(observed.site), observed.gateway)
    open_networks = {
        network.metadata.name
        for network in observed.networks
        if network.metadata.labels.get(LABEL_AUTO_DISCOVER) == "true"
    }
    with_ca = {network.metadata.name for network in observed.networks if network.spec.trust}
    # A GridNetwork that cannot be parsed may have a CA, so it is treated as if it required signatures.
    with_ca |= {name.removeprefix("GridNetwork ") for name in observed.unreadable}
    created = {name.removeprefix("GridSite ") for name in observed.unreadable}
    listed = _listed_grants(observed)
    regranted = {write.name: write for write in _grant_writes(observed, listed)}
    yield from regranted.values()
    for (network, name), heard in sorted(observed.members.items()):
        if name == observed.site or name in regranted or heard.state is not Membership.ALIVE:
            continue
        site = sites.get(name)
        home = site.spec.grid_network_ref if site else network
        member = replace(heard, grant=listed[home, name]) if (home, name) in listed else heard
        if site is None:
            may_join = network not in with_ca or member.signature is SignatureResult.VERIFIED
            if network in open_networks and may_join and name not in created and _NAME.fullmatch(name):
                created.add(name)
                yield fields.new_site(name, _discovered(network, member, is_trusted=network in with_ca))
        elif observed.mesh_key(site)[0] == network:
            is_trusted = site.spec.trust is not None or site.spec.grid_network_ref in with_ca
            yield from _update_site(site, site.spec.grid_network_ref, member, is_trusted=is_trusted)


def site_removals(observed: ObservedState, now: float) -> Iterator[RemoveSite]:
    """Yield deletions for the auto-discovered GridSites whose sites are gone from the grid.

    A GridSite is kept if someone has edited it or pinned its certificate. It is also kept if it is the only
    record of the region that a still trusted site joined in.
    """
    networks = {network.metadata.name for network in observed.networks}
    for site in observed.sites:
        is_found = fields.is_discovered(site) and site.spec.trust is None and not site.metadata.declared
        if not is_found or site.metadata.name == observed.site:
            continue
        if _is_gone(site, networks, observed, now) and not _holds_only_record(site, observed):
            yield RemoveSite(site.metadata.name, site.metadata.resource_version)


def _listed_grants(observed: ObservedState) -> dict[tuple[str, str], Grant]:
    """Return every `trust.grants` entry by network and site."""
    found = {}
    for network in observed.networks:
        if network.spec.trust is not None:
            for site, grant in listed_grants(network.spec.trust).items():
                found[network.metadata.name, site] = grant
    return found


def _grant_writes(observed: ObservedState, listed: Mapping[tuple[str, str], Grant]) -> Iterator[WriteSite]:
    """Yield the writes that give auto-discovered GridSites the region, zone and labels in `trust.grants`.

    The writes do not wait for the site's gossip, because a silent site can still call a gateway.
    """
    for site in observed.sites:
        grant = listed.get((site.spec.grid_network_ref, site.metadata.name))
        if grant is not None and fields.is_discovered(site):
            yield from fields.site_update(site, _bound(site, grant, fields.labels_of(grant)))


def _holds_only_record(site: GridSite, observed: ObservedState) -> bool:
    """Return whether the GridSite is the only record of the region that a still trusted site joined in.

    Deleting such a GridSite would let the site return in another region.
    """
    identity = ca_identity(site, observed.networks)
    if identity is None or not site.spec.region:
        return False
    certificate = site.status.public_cert_pem if site.status else None
    return not granted((certificate or "").encode(), identity).region


def _is_gone(site: GridSite, networks: set[str], observed: ObservedState, now: float) -> bool:
    """Return whether a site has left, belongs to a deleted network, or has been unknown to the mesh.

    An unknown site counts as gone only once the operator has run for an hour and its mesh has synced.
    """
    network = site.spec.grid_network_ref
    if network not in networks:
        return f"GridNetwork {network}" not in observed.unreadable
    member, mesh = observed.members.get((network, site.metadata.name)), observed.meshes.get(network)
    if member is not None:
        return member.state is Membership.LEFT
    is_heard = observed.settled and mesh is not None and mesh.running
    return is_heard and now - observed.started_at >= TOMBSTONE_TTL_S


def _update_local_site(site: GridSite | None, address: str) -> Iterator[WriteSite]:
    """Copy the gateway Service's address to the local GridSite, unless `spec.egress` is set."""
    if site is not None and site.spec.egress is None and _ADDRESS.fullmatch(address):
        yield from fields.site_update(site, {fields.ADDRESS: address})


def _update_site(
    site: GridSite, network: str, member: SiteMember, *, is_trusted: bool
) -> Iterator[WriteSite]:
    """Update a discovered GridSite from gossip, or only the endpoint of a manual one."""
    if not fields.is_discovered(site):
        wanted = {path: value for path, value in _endpoint(member).items() if value}
    elif member.facts.role:
        wanted = _discovered(network, member, is_trusted=is_trusted)
        if is_trusted:
            wanted = _bound(site, member.grant or NO_GRANT, wanted)
    else:
        # The member's gossiped role and location have not been accepted yet. A write now would remove the
        # ones that the GridSite already stores.
        return
    if site.spec.egress is not None:
        wanted = {path: value for path, value in wanted.items() if "gatewayEndpoint" not in path}
    yield from fields.site_update(site, wanted)


def _bound(site: GridSite, grant: Grant, wanted: dict[FieldPath, str]) -> dict[FieldPath, str]:
    """Return the GridSite fields *wanted*, with the region and zone that a trusted site must keep.

    Each comes from the site's *grant*, or else from the GridSite's current spec, and never from gossip.
    Labels that the operator set from an earlier grant, and that *wanted* lacks, are cleared.
    """
    place = {
        fields.REGION: grant.region or site.spec.region or "",
        fields.ZONE: grant.zone or site.spec.zone or "",
    }
    return dict.fromkeys(fields.granted_labels(site), "") | wanted | place


def _discovered(network: str, member: SiteMember, *, is_trusted: bool) -> dict[FieldPath, str]:
    """Return the GridSite fields for a site discovered through gossip.

    A trusted site cannot choose its own sovereignty zone.
    """
    facts, endpoint = member.facts, _endpoint(member)
    grant = member.grant or NO_GRANT
    return {
        **fields.labels_of(grant),
        fields.label(LABEL_MANAGED_BY): FIELD_MANAGER,
        fields.label(LABEL_NETWORK): label_value(network),
        fields.label(LABEL_AUTO_DISCOVERED): "true",
        fields.NETWORK: network,
        fields.ROLE: facts.role if facts.role in _ROLES else "provider",
        fields.REGION: grant.region or facts.region,
        fields.ZONE: grant.zone or facts.zone,
        **({} if is_trusted else {fields.SOVEREIGNTY_ZONE: facts.sovereignty_zone}),
        **endpoint,
        fields.TLS_MODE: "Mutual" if endpoint[fields.ADDRESS] else "",
    }


def _endpoint(member: SiteMember) -> dict[FieldPath, str]:
    address = member.address if _ADDRESS.fullmatch(member.address) else ""
    return {fields.ADDRESS: address, fields.SERVER_NAME: member.facts.server_name[:253] if address else ""}
