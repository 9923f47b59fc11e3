"""Render one gateway's overlay and track its rollout.

    desired -> rendered -> distributed -> accepted -> serving

The operator observes the first three steps, and the gateway reports the last two. A ConfigMap that drifts is
rewritten.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from grid.contract.names import INFERENCE_MODEL, overlay_configmap
from grid.contract.overlay import Admission, Candidate, Overlay, Scope, is_identifier
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected
from grid.contract.status import GatewayStatus, Loaded
from grid.contract.write import write
from grid.crd.durations import seconds
from grid.crd.network import GatewayRef, GridNetwork
from grid.crd.site import GridSite
from grid.overlay.render import Memo, render
from grid.overlay.target import DEFAULT_MAX_AGE_S, SHORTEST_MAX_AGE_S, Rendered, Target
from grid.reconcile.actions import WriteOverlay
from grid.reconcile.retention import Retained
from grid.reconcile.world import Stored
from grid.scoring.admission import Reason
from grid.scoring.distance import NOWHERE, Place, distance
from grid.scoring.offer import Freshness, Offer, Profile, View
from grid.scoring.rank import Preference
from grid.scoring.signals import LOCALITY, Category

# A Kubernetes object name (RFC 1123 subdomain).
_IN_CLUSTER = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?", re.ASCII)
# A revision label is a number, or `sha256:` and 64 digits.
_LONGEST_LABEL = 80

Offers = Mapping[tuple[str, str], Sequence[Offer]]


@dataclass(frozen=True, slots=True)
class Desk:
    """One gateway's last overlay, text and rankings, kept between reconciles.

    distributed: the last revision seen in its ConfigMap, or "".
    last_revision: the revision to continue from if the overlay was lost, else 0.
    settled: the ConfigMap matched `text` at the last reconcile.
    retained: candidates found at start-up that gossip has not confirmed yet.
    """

    overlay: Overlay | None = None
    text: str = ""
    distributed: str = ""
    counted: int = 0
    settled: bool = False
    memo: Memo = field(default_factory=Memo)
    retained: Retained = field(default_factory=Retained)


@dataclass(frozen=True, slots=True)
class Gateway:
    """A network's gatewayRef, resolved to an overlay target."""

    network: GridNetwork
    ref: GatewayRef
    target: Target

    @property
    def configmap(self) -> tuple[str, str]:
        return (self.ref.namespace, overlay_configmap(self.network.metadata.name, self.ref.name))

    @property
    def site_known(self) -> bool:
        return self.target.view.place is not NOWHERE


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of reconciling one gateway's overlay.

    overlay_state: carried to the next reconcile.
    phase: the last confirmed rollout step.
    write: the ConfigMap write, if one is needed.
    failed: the error of the last write attempt, or "".
    accepted, serving: the revisions that the gateway reports, or "".
    refused: why the gateway rejected its latest document, or "".
    """

    gateway: Gateway
    rendered: Rendered
    desk: Desk
    phase: str
    write: WriteOverlay | None
    failed: str = ""
    accepted: str = ""
    serving: str = ""
    refused: str = ""


def place_of(site: GridSite) -> Place:
    spec = site.spec
    return Place(site.metadata.name, spec.region or "", spec.zone or "", spec.sovereignty_zone or "")


def gateway_of(network: GridNetwork, ref: GatewayRef, sites: Mapping[str, GridSite]) -> Gateway:
    """Resolve a gatewayRef. If its GridSite is missing, its location is unknown and no provider is local."""
    name = ref.local_site_name or network.metadata.name
    site = sites.get(name)
    view = View(
        place=place_of(site) if site else NOWHERE,
        labels=site.metadata.labels if site else {},
        profile=Profile(ref.profile),
    )
    target = Target(
        grid_id=network.grid_id,
        network=network.metadata.name,
        gateway=ref.name,
        site=name,
        view=view,
        max_age_s=max(SHORTEST_MAX_AGE_S, seconds(ref.max_age, DEFAULT_MAX_AGE_S)),
    )
    return Gateway(network, ref, target)


def is_nameable(gateway: Gateway) -> bool:
    """Check that a gateway's names are valid in both an overlay and a ConfigMap."""
    target, (namespace, name) = gateway.target, gateway.configmap
    named = (target.grid_id, target.network, target.gateway, target.site)
    return all(map(is_identifier, named)) and all(map(_IN_CLUSTER.fullmatch, (namespace, name)))


def read_stored(stored: Stored | None, target: Target) -> Overlay | None:
    """The stored overlay, if it is one of this target; what is not is as good as none."""
    if stored is None or stored.text is None:
        return None
    try:
        return parse(stored.text.encode(), expected=Scope(target.network, target.gateway, target.site))
    except (OverlayRejected, UnicodeEncodeError):
        return None


def take_over(gateway: Gateway, stored: Stored | None) -> Desk:
    """Initialise a gateway's overlay state from its stored ConfigMap."""
    overlay = read_stored(stored, gateway.target)
    if stored is None or overlay is None:
        return Desk(counted=max(stored.revision if stored else 0, _shown(gateway)))
    return Desk(
        overlay, stored.text or "", overlay.label, settled=True, retained=Retained(overlay.candidates)
    )


def _shown(gateway: Gateway) -> int:
    """Return the gateway's rendered revision from the GridNetwork status, or 0."""
    status = gateway.network.status
    counted = [
        int(each.rendered_revision)
        for each in (status.overlay_status if status else ())
        if (each.namespace, each.config_map_name) == gateway.configmap and each.rendered_revision.isdecimal()
    ]
    return max(counted, default=0)


def serve(
    gateway: Gateway,
    offers: Offers,
    preference: Preference,
    desk: Desk,
    stored: Stored | None,
    status: GatewayStatus | None,
    now: float,
) -> Outcome:
    """Render a gateway's overlay and request a write if its ConfigMap differs."""
    rendered = render(
        gateway.target, offers, preference, desk.overlay, now, desk.memo, renew=not desk.retained.overdue
    )
    if desk.overlay is None and desk.counted:
        counted = replace(rendered.overlay, revision=desk.counted + 1)
        rendered = replace(rendered, overlay=counted)
    overlay = rendered.overlay
    text = desk.text if desk.overlay is overlay else write(overlay, rendered.texts).decode()
    is_stored = stored is not None and stored.text == text
    # A renewal changes only timestamps, so the content still counts as distributed.
    was_stored = stored is not None and stored.text == desk.text and _same_content(desk.overlay, overlay)
    if stored is not None and is_stored:
        text = stored.text or ""  # share the equal string to save memory
    is_distributed = is_stored or was_stored
    is_fixed = stored is not None and stored.immutable
    is_changed = desk.settled and (stored is None or stored.text != desk.text or is_fixed)
    distributed = overlay.label if is_distributed else desk.distributed
    phase = _phase(overlay, is_distributed=is_distributed, status=status)
    return Outcome(
        gateway=gateway,
        rendered=rendered,
        desk=Desk(overlay, text, distributed, settled=is_stored, memo=desk.memo, retained=desk.retained),
        phase=phase,
        write=None if is_stored else _configmap(gateway, overlay, text, restored=is_changed, anew=is_fixed),
        accepted=_label(status.accepted) if status else "",
        serving=_label(status.serving) if status else "",
        refused=_refused(status) if status and phase == "Distributed" else "",
    )


def _configmap(gateway: Gateway, overlay: Overlay, text: str, *, restored: bool, anew: bool) -> WriteOverlay:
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
        anew=anew,
    )


def _refused(status: GatewayStatus) -> str:
    """Return the gateway's rejection reason if, by its own clock, it is newer than the last acceptance."""
    last, accepted = status.last_rejection, status.accepted
    return last.reason if last and (accepted is None or last.at > accepted.accepted_at) else ""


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


def with_stored(
    offers: Offers,
    stored: Iterable[Candidate],
    sites: Mapping[str, GridSite],
    preference: Preference,
    view: View,
    routable: Container[str] | None = None,
) -> Offers:
    """Add offers for stored candidates whose providers have not reported since the operator started.

    routable: the sites that pass the trust gate; None allows all.
    """
    known = {(offer.place.site, offer.cluster) for same in offers.values() for offer in same}
    found = {capability: list(same) for capability, same in offers.items()}
    for candidate in stored:
        if candidate.kind != INFERENCE_MODEL or (candidate.site, candidate.cluster) in known:
            continue
        site = sites.get(candidate.site)
        place = place_of(site) if site else Place(candidate.site)
        locality = preference.weights.locality * LOCALITY[Category.REMOTE][distance(view.place, place)]
        is_open = candidate.admission is Admission.NEW_AND_EXISTING
        offer = Offer(
            kind=candidate.kind,
            name=candidate.name,
            place=place,
            cluster=candidate.cluster,
            stable_id=candidate.stable_id,
            category=Category.REMOTE,
            freshness=Freshness.FRESH if candidate.fresh else Freshness.STALE,
            admission=candidate.admission,
            # A workload gateway would reopen a closed candidate that only awaits a sample.
            reason=Reason.AWAITING_SAMPLE if is_open else Reason.STALE,
            trusted=routable is None or candidate.site in routable,
            base=(candidate.score or locality) - locality,
            credential=candidate.credential,
        )
        found.setdefault((offer.kind, offer.name), []).append(offer)
    return found
