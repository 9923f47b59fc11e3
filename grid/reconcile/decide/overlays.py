"""Render each gateway's overlay and track its rollout.

    desired -> rendered -> distributed -> accepted -> serving

The operator observes the first three steps, and the gateway reports the last two. A ConfigMap that drifts is
rewritten.
"""

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import replace

from grid.contract.names import label_value
from grid.contract.overlay import Candidate, Overlay
from grid.contract.status import GatewayStatus, Loaded
from grid.contract.write import write
from grid.overlay.render import Offers, render
from grid.overlay.target import RenderedOverlay
from grid.reconcile.actions import RemoveOverlay, WriteOverlay
from grid.reconcile.decide.cluster_names import contested_names, settle_names
from grid.reconcile.decide.gateways import Gateway, OverlayState
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey, by_capability
from grid.reconcile.decide.retention import RetainedCandidates, add_stored_offers, routable_sites
from grid.reconcile.decide.sites import GATEWAY_UNREACHABLE
from grid.reconcile.observed_state import ObservedState, StoredOverlay
from grid.scoring.constraints import refuse
from grid.scoring.offer import GatewayView
from grid.scoring.rank import RankingPolicy
from praxis_frozen import Frozen

# A revision label is a number, or `sha256:` and 64 digits.
_LONGEST_LABEL = 80


class OverlayResult(Frozen):
    """The result of reconciling one gateway's overlay.

    Attributes:
        overlay_state: The state to carry to the next reconcile.
        phase: The last confirmed rollout step: Rendered, Distributed, Accepted or Serving.
        write: The ConfigMap write, if one is needed.
        failed: The error of the last attempt to write the ConfigMap, or "".
        accepted, serving: The revisions that the gateway reports, or "".
        refused: Why the gateway rejected the latest overlay, or "".
        unroutable: The models and tools with a candidate whose upstream cluster the gateway lacks.
        resource_version: The ConfigMap's resourceVersion, or "".
    """

    gateway: Gateway
    rendered: RenderedOverlay
    overlay_state: OverlayState
    phase: str
    write: WriteOverlay | None
    failed: str = ""
    accepted: str = ""
    serving: str = ""
    refused: str = ""
    unroutable: tuple[str, ...] = ()
    resource_version: str = ""


def render_overlays(
    context: NetworkContext, admissions: Mapping[ProviderKey, ProviderAdmission], wall_time: float
) -> tuple[OverlayResult, ...]:
    """Render the overlay of every gateway in one network."""
    observed, on_site = context.observed, by_capability(admissions)
    off_site = _off_site_offers(on_site, context)
    contested = contested_names(on_site)
    results = []
    for gateway in context.gateways:
        offers = on_site if gateway.target.site == observed.site else off_site
        previous = context.overlay_states[gateway.key]
        # An overlay is not renewed while it has overdue candidates from before the restart, so it would
        # expire. Providers that are confirmed need a valid overlay, so the unconfirmed candidates are dropped
        # instead.
        if previous.retained.overdue and _any_eligible(offers, gateway.target.view):
            previous = replace(previous, retained=RetainedCandidates())
        stored = _unconfirmed(previous, context)
        if stored:
            offers = _with_unconfirmed(offers, previous, gateway.target.view, context)
        names = contested_names(offers) if stored else contested
        result = reconcile_overlay(
            gateway,
            settle_names(offers, names, gateway, stored, context),
            context.ranking,
            previous,
            context.stored.get(gateway.configmap),
            observed.gateways.get((gateway.ref.namespace, gateway.ref.name)),
            wall_time,
        )
        error = observed.write_errors.get(gateway.configmap, "") if result.write else ""
        results.append(replace(result, failed=error) if error else result)
    return tuple(results)


def orphaned_overlays(observed: ObservedState, in_use: Container[tuple[str, str]]) -> Iterator[RemoveOverlay]:
    """Yield deletions for unreferenced overlay ConfigMaps, except those of networks that failed to parse."""
    unreadable = {label_value(name.removeprefix("GridNetwork ")) for name in observed.unreadable}
    for stored in observed.stored:
        if (stored.namespace, stored.name) not in in_use and label_value(stored.network) not in unreadable:
            yield RemoveOverlay(stored.namespace, stored.name)


def _off_site_offers(offers: Offers, context: NetworkContext) -> Offers:
    """Return *offers* (providers' models and tools) as they apply to gateways at other sites.

    Such gateways reach this site's providers through its provider gateway, so this site's offers are marked
    untrusted while the provider gateway is unreachable.
    """
    own = context.observed.site
    if own not in context.site_states or context.site_states[own].reason != GATEWAY_UNREACHABLE:
        return offers
    return {
        capability: [replace(offer, trusted=False) if offer.place.site == own else offer for offer in group]
        for capability, group in offers.items()
    }


def _unconfirmed(previous: OverlayState, context: NetworkContext) -> tuple[Candidate, ...]:
    """Return the stored candidates that may stand in for sites that have not reported yet."""
    if context.grace and previous.overlay is not None:
        return (*previous.retained.candidates, *previous.overlay.candidates)
    return previous.retained.candidates


def _with_unconfirmed(
    offers: Offers, previous: OverlayState, view: GatewayView, context: NetworkContext
) -> Offers:
    """Return *offers* plus the previous overlay's candidates whose providers have not reported yet.

    This keeps those routes alive after the operator restarts.
    """
    sites, ranking = context.sites, context.ranking
    if previous.retained.candidates:
        routable = routable_sites(previous.retained, context.site_states) & sites.keys()
        offers = add_stored_offers(offers, previous.retained.candidates, sites, ranking, view, routable)
    if context.grace and previous.overlay is not None:
        # The start-up grace period keeps the candidates of a site that has not reported yet, but not those of
        # a site that is no longer trusted.
        routable = {name for name in sites if not context.site_states[name].is_distrusted}
        offers = add_stored_offers(offers, previous.overlay.candidates, sites, ranking, view, routable)
    return offers


def _any_eligible(offers: Offers, view: GatewayView) -> bool:
    return any(refuse(offer, view) is None for group in offers.values() for offer in group)


def reconcile_overlay(
    gateway: Gateway,
    offers: Offers,
    preference: RankingPolicy,
    previous: OverlayState,
    stored: StoredOverlay | None,
    status: GatewayStatus | None,
    now: float,
) -> OverlayResult:
    """Render a gateway's overlay and request a write if its ConfigMap differs."""
    rendered = render(
        gateway.target,
        offers,
        preference,
        previous.overlay,
        now,
        previous.cache,
        renew=not previous.retained.overdue,
        pace=previous.cache.preference == preference,  # a new policy or leader ranks at once
    )
    if previous.overlay is None and previous.last_revision:
        resumed = replace(rendered.overlay, revision=previous.last_revision + 1)
        rendered = replace(rendered, overlay=resumed)
    overlay = rendered.overlay
    text = previous.text if previous.overlay is overlay else write(overlay, rendered.texts).decode()
    is_stored = stored is not None and stored.text == text
    # A renewal changes only timestamps, so the content still counts as distributed.
    was_stored = (
        stored is not None and stored.text == previous.text and _same_content(previous.overlay, overlay)
    )
    if stored is not None and is_stored:
        text = stored.text or ""  # share the equal string to save memory
    is_distributed = is_stored or was_stored
    is_immutable = stored is not None and stored.immutable
    is_changed = previous.settled and (stored is None or stored.text != previous.text or is_immutable)
    distributed = overlay.label if is_distributed else previous.distributed
    phase = _phase(overlay, is_distributed=is_distributed, status=status)
    unroutable = _unroutable(overlay.candidates, status) if status and phase == "Serving" else ()
    return OverlayResult(
        gateway=gateway,
        rendered=rendered,
        overlay_state=OverlayState(
            overlay,
            text,
            distributed,
            settled=is_stored,
            cache=previous.cache,
            retained=previous.retained,
        ),
        phase="Accepted" if unroutable else phase,
        unroutable=unroutable,
        resource_version=stored.resource_version if stored else "",
        write=None if is_stored else _configmap(gateway, overlay, text, stored, restored=is_changed),
        accepted=_label(status.accepted) if status else "",
        serving=_label(status.serving) if status else "",
        refused=_rejection_reason(status) if status and phase == "Distributed" else "",
    )


def _configmap(
    gateway: Gateway, overlay: Overlay, text: str, stored: StoredOverlay | None, *, restored: bool
) -> WriteOverlay:
    namespace, name = gateway.configmap
    owner = gateway.network.metadata
    return WriteOverlay(
        namespace=namespace,
        name=name,
        network=owner.name,
        gateway=gateway.ref.name,
        owner=(owner.name, owner.uid),
        revision=overlay.revision or 0,
        digest=overlay.digest,
        text=text,
        restored=restored,
        recreate=stored is not None and stored.immutable,
        known=stored is not None,
        projected=gateway.ref.profile == "workload" or gateway.ref.consumer_config is not None,
    )


def _rejection_reason(status: GatewayStatus) -> str:
    """Return why the gateway rejected an overlay, or "" if it has accepted one since."""
    last, accepted = status.last_rejection, status.accepted
    return last.reason if last and (accepted is None or last.at > accepted.accepted_at) else ""


def _unroutable(candidates: Iterable[Candidate], status: GatewayStatus) -> tuple[str, ...]:
    offered = Counter([(candidate.kind, candidate.name) for candidate in candidates])
    return tuple(each.name for each in status.covered if each.candidates < offered[each.kind, each.name])


def _label(loaded: Loaded | None) -> str:
    return loaded.label[:_LONGEST_LABEL] if loaded else ""


def _same_content(before: Overlay | None, overlay: Overlay) -> bool:
    return before is not None and before.digest == overlay.digest


def _phase(overlay: Overlay, *, is_distributed: bool, status: GatewayStatus | None) -> str:
    if not is_distributed:
        return "Rendered"
    if status is None or status.accepted is None or status.accepted.digest != overlay.digest:
        return "Distributed"
    is_serving = status.serving is not None and status.serving.digest == overlay.digest
    return "Serving" if is_serving else "Accepted"
