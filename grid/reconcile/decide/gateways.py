"""Resolve a network's gatewayRefs, and restore each gateway's overlay state after a restart."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from grid.contract.names import LABEL_AUTO_DISCOVERED, label_value, overlay_configmap
from grid.contract.overlay import Overlay, Scope, is_identifier
from grid.crd.durations import seconds
from grid.crd.network import GridNetwork
from grid.crd.network_gateways import GatewayRef
from grid.crd.site import GridSite
from grid.overlay.render import RenderCache
from grid.overlay.target import DEFAULT_MAX_AGE_S, SHORTEST_MAX_AGE_S, OverlayTarget
from grid.reconcile.decide.retention import RetainedCandidates
from grid.reconcile.decide.sites import location_of
from grid.reconcile.observed_state import ObservedState, StoredOverlay
from grid.scoring.distance import UNKNOWN_LOCATION
from grid.scoring.offer import GatewayProfile, GatewayView
from praxis_frozen import Frozen

# A Kubernetes object name (RFC 1123 subdomain).
_OBJECT_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?", re.ASCII)

# Network name, gateway namespace and gateway name.
type GatewayKey = tuple[str, str, str]


class OverlayState(Frozen):
    """One gateway's last overlay, with its text and rankings, kept between reconciles.

    Attributes:
        distributed: The last revision seen in the gateway's ConfigMap, or "".
        last_revision: The revision to continue from if the overlay was lost, and otherwise 0.
        settled: True if the ConfigMap held `text` at the last reconcile.
        retained: The candidates found in the ConfigMap at start-up that gossip has not confirmed yet.
    """

    overlay: Overlay | None = None
    text: str = ""
    distributed: str = ""
    last_revision: int = 0
    settled: bool = False
    cache: RenderCache = field(default_factory=RenderCache)
    retained: RetainedCandidates = field(default_factory=RetainedCandidates)


@dataclass(frozen=True, slots=True)
class Gateway:
    """One entry of a GridNetwork's `gatewayRefs`, with the site and settings for rendering its overlay."""

    network: GridNetwork
    ref: GatewayRef
    target: OverlayTarget

    @property
    def key(self) -> GatewayKey:
        return (self.network.metadata.name, self.ref.namespace, self.ref.name)

    @property
    def configmap(self) -> tuple[str, str]:
        return (self.ref.namespace, overlay_configmap(self.network.metadata.name, self.ref.name))

    @property
    def site_known(self) -> bool:
        view = self.target.view
        return view.place is not UNKNOWN_LOCATION and not view.site_error


def resolve_gateways(
    network: GridNetwork, sites: Mapping[str, GridSite], observed: ObservedState
) -> tuple[tuple[Gateway, ...], tuple[str, ...]]:
    """Return the gateways that get an overlay, without duplicates, and a message for each that does not."""
    gateways: dict[GatewayKey, Gateway] = {}
    unserved: list[str] = []
    foreign = _foreign_configmaps(network, observed)
    for ref in network.spec.gateway_refs:
        gateway = gateway_of(network, ref, sites, observed)
        if not has_valid_names(gateway):
            unserved.append(f"{ref.name[:64]!r}: its names are not valid in an overlay or ConfigMap")
        elif ref.namespace in observed.forbidden_namespaces:
            # Never overwrite an overlay whose current content is unknown.
            error = observed.forbidden_namespaces[ref.namespace]
            unserved.append(f"{ref.name}: ConfigMaps of {ref.namespace} cannot be read ({error})")
        elif owner := foreign.get(gateway.configmap):
            name = gateway.configmap[1]
            unserved.append(f"{ref.name}: ConfigMap {name} is used by a gateway of {owner}; rename one")
        else:
            gateways.setdefault(gateway.key, gateway)
    return tuple(gateways.values()), tuple(unserved)


def _foreign_configmaps(network: GridNetwork, observed: ObservedState) -> dict[tuple[str, str], str]:
    """Return other networks' overlay ConfigMaps whose names a gateway of *network* might also produce.

    The result maps each (namespace, name) to the network that owns it. Gateway `a` of network `b-c` collides
    with gateway `c-a` of network `b`. An existing ConfigMap keeps its owner, and a new one goes to the first
    network by name.
    """
    name, foreign = network.metadata.name, dict[tuple[str, str], str]()
    others = {
        other.metadata.name: other.spec.gateway_refs
        for other in observed.networks
        if other.metadata.name.startswith(f"{name}-") or name.startswith(f"{other.metadata.name}-")
    }
    owners = {(s.namespace, s.name): s.network for s in observed.stored} if others else {}
    for other, refs in others.items():
        for ref in refs:
            configmap = (ref.namespace, overlay_configmap(other, ref.name))
            if owners.get(configmap, label_value(min(name, other))) != label_value(name):
                foreign[configmap] = other
    return foreign


def gateway_of(
    network: GridNetwork, ref: GatewayRef, sites: Mapping[str, GridSite], observed: ObservedState
) -> Gateway:
    """Resolve a gatewayRef. If its GridSite is missing, its location is unknown."""
    name = ref.local_site_name or network.metadata.name
    site = sites.get(name)
    view = GatewayView(
        place=location_of(site) if site else UNKNOWN_LOCATION,
        labels=site.metadata.labels if site else {},
        profile=GatewayProfile(ref.profile),
        external_egress=ref.external_egress != "Deny",
        site_error=_site_error(name, site, ref, observed),
    )
    target = OverlayTarget(
        grid_id=network.grid_id,
        network=network.metadata.name,
        gateway=ref.name,
        site=name,
        view=view,
        max_age_s=max(SHORTEST_MAX_AGE_S, seconds(ref.max_age, DEFAULT_MAX_AGE_S)),
    )
    return Gateway(network, ref, target)


def _site_error(name: str, site: GridSite | None, ref: GatewayRef, observed: ObservedState) -> str:
    """Return why a gateway's sovereignty zone cannot be determined, with advice, or "" if it can."""
    if site is not None:
        # Discovery recreates a deleted GridSite without the zone that an administrator gave it.
        is_found = site.metadata.labels.get(LABEL_AUTO_DISCOVERED) == "true" and site.spec.trust is None
        if is_found and not site.spec.sovereignty_zone and _may_have_zones(observed):
            return f"GridSite {name} was discovered without a sovereigntyZone; set one, or pin the site"
        return ""
    if f"GridSite {name}" in observed.unreadable:
        return f"GridSite {name} is invalid; see the condition SpecHonoured"
    if observed.site_named(name):
        return f"GridSite {name} is in another network; add this one to its additionalNetworkRefs"
    if ref.local_site_name or _may_have_zones(observed):
        return f"GridSite {name} does not exist; create it or correct localSiteName"
    return ""


def _may_have_zones(observed: ObservedState) -> bool:
    is_unsure = any(name.startswith("GridSite ") for name in observed.unreadable)
    return is_unsure or any(site.spec.sovereignty_zone for site in observed.sites)


def has_valid_names(gateway: Gateway) -> bool:
    """Check that a gateway's names are valid in both an overlay and a ConfigMap."""
    target, (namespace, name) = gateway.target, gateway.configmap
    named = (target.grid_id, target.network, target.gateway, target.site)
    return all(map(is_identifier, named)) and all(map(_OBJECT_NAME.fullmatch, (namespace, name)))


def restore_state(gateway: Gateway, stored: StoredOverlay | None) -> OverlayState:
    """Rebuild a gateway's overlay state from its stored ConfigMap, as after an operator restart.

    If the ConfigMap is missing, invalid or for another gateway or site, only the last revision number is
    kept.
    """
    target, overlay = gateway.target, stored.overlay if stored else None
    scope = Scope(target.network, target.gateway, target.site)
    if stored is None or overlay is None or scope.mismatch(overlay):
        return OverlayState(last_revision=max(stored.revision if stored else 0, _status_revision(gateway)))
    return OverlayState(
        overlay,
        stored.text or "",
        overlay.label,
        settled=True,
        retained=RetainedCandidates(overlay.candidates),
    )


def _status_revision(gateway: Gateway) -> int:
    """Return the gateway's rendered revision from the GridNetwork status, or 0."""
    status = gateway.network.status
    revisions = [
        int(each.rendered_revision)
        for each in (status.overlay_status if status else ())
        if (each.namespace, each.config_map_name) == gateway.configmap and each.rendered_revision.isdecimal()
    ]
    return max(revisions, default=0)
