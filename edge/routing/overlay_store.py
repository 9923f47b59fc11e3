"""Validate overlay documents and keep the last good one.

Each configuration has an OverlayView, indexed by its own clusters; two coexist during a reload. Accepting an
overlay swaps the snapshot of every view. `edge.overlay_reload` does the file I/O.
"""

from collections import Counter
from collections.abc import Container, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from hashlib import sha256
from typing import Final
from weakref import WeakSet

from edge.routing.snapshot import Snapshot, index
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import MAX_ALL_CANDIDATES, Admission, Format, Overlay, Scope
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected, RejectReason
from grid.contract.status import Rejection

_MISSING: Final = b"no file"
_REMEMBER_MODELS_S: Final = 3600.0  # after this long without a provider, a model counts as removed
_REMEMBER_LISTED_S: Final = 30.0  # the same, for a format that lists the models that are down
_MAX_MODELS: Final = 2 * MAX_ALL_CANDIDATES


class ReloadOutcome(StrEnum):
    """The result of an overlay reload, as a metric label. REFRESHED means that the routes are the same."""

    ACCEPTED = "accepted"
    REFRESHED = "refreshed"
    UNCHANGED = "unchanged"
    REJECTED = "rejected"


@dataclass(slots=True, eq=False, weakref_slot=True)
class OverlayView:
    """The current routing snapshot for one gateway configuration, replaced whenever an overlay is accepted.

    `snapshot` is None before the first overlay. A request reads it once.
    """

    clusters: Container[str]
    snapshot: Snapshot | None = None
    sites: Mapping[str, str] | None = None


@dataclass(slots=True)
class OverlayStore:
    """The last good overlay of one file, with rejection statistics. Survives configuration reloads.

    scope, namespace: the network, gateway, site and namespace that an overlay must declare to be accepted.
    Only the 1.0.0 envelope has a namespace.
    accepted_at: when the overlay was accepted or refreshed, in Unix seconds.
    detail: describes the last rejection, for the log.
    listed_at: for each cluster and stable ID that is up, since when the overlays have said so.
    unchecked_at: for each model whose own server awaits its first health checks, since when.
    """

    scope: Scope = field(default_factory=Scope)
    namespace: str = ""
    overlay: Overlay | None = None
    accepted_at: float = 0.0
    rejections: Counter[RejectReason] = field(default_factory=Counter)
    last_rejection: Rejection | None = None
    detail: str = ""
    listed_at: dict[str, float] = field(default_factory=dict)
    unchecked_at: dict[str, float] = field(default_factory=dict)
    _prior_age_s: float = 0.0
    _offered_at: dict[str, float] = field(default_factory=dict)
    _seen: bytes = b""
    _good: bytes = b""
    _views: WeakSet[OverlayView] = field(default_factory=WeakSet)

    def view(self, clusters: Container[str], sites: Mapping[str, str] | None = None) -> OverlayView:
        """Create a view of the overlay for a configuration's *clusters*, which follows each new overlay.

        It is updated for as long as it is referenced.
        """
        view = OverlayView(clusters, self._index(clusters, sites), sites)
        self._views.add(view)
        return view

    @property
    def unconfigured(self) -> int:
        """The number of candidates without a configured cluster.

        A replaced configuration lingers during a reload, so this is the lowest count of all views.
        """
        return min((view.snapshot.unconfigured for view in self._views if view.snapshot), default=0)

    def was_offered(self, model: str, now: float) -> bool:
        """Return whether *model* is known but unavailable, as opposed to a name that does not exist.

        That is so if the overlay lists it as unavailable, or if a recently replaced overlay had a candidate
        for it.
        """
        overlay = self.overlay
        if overlay is not None and model in overlay.unavailable_models:
            return True
        lists_unavailable = overlay is not None and overlay.format is Format.V1ALPHA2
        remember_s = _REMEMBER_LISTED_S if lists_unavailable else _REMEMBER_MODELS_S
        offered_at = self._offered_at.get(model)
        return offered_at is not None and now - offered_at < remember_s

    def offer(self, content: bytes | None, now: float, modified_at: float | None = None) -> ReloadOutcome:
        """Parse the overlay file's *content*, and make it the current overlay if it is valid.

        Otherwise the last good overlay stays. None means a missing file; times are Unix seconds. Repeated
        content is neither parsed nor counted again, unless it was rejected for clock skew. Restoring the
        accepted content does not reset its age.
        """
        seen = _MISSING if content is None else sha256(content).digest()
        if seen in (self._seen, self._good):
            self._seen = seen
            return ReloadOutcome.UNCHANGED
        try:
            if content is None:
                raise OverlayRejected(RejectReason.MISSING_KEY, "no file")
            overlay = parse(content, expected=self.scope, previous=self.overlay, now=now)
            if overlay.namespace and self.namespace not in ("", overlay.namespace):
                raise OverlayRejected(RejectReason.SCOPE_MISMATCH, "the namespace does not match")
        except OverlayRejected as rejected:
            # A document from the future may become valid later, so parse it again next time.
            self._seen = b"" if rejected.reason is RejectReason.CLOCK_SKEW else seen
            return self._reject(rejected, now)
        self._seen = self._good = seen
        # The first overlay may have expired before a restart, so it keeps the age of the document or file.
        written_at = min(at for at in (now, overlay.generated_at, modified_at) if at is not None)
        self._prior_age_s = now - written_at if self.overlay is None else 0.0
        return self._accept(overlay, now)

    def _accept(self, overlay: Overlay, now: float) -> ReloadOutcome:
        before = self.overlay
        if before is not None:
            offered = self._offered_at | {c.name: now for c in before.candidates if c.kind == INFERENCE_MODEL}
            self._offered_at = dict(sorted(offered.items(), key=lambda item: item[1])[-_MAX_MODELS:])
        self.listed_at = {
            target: self.listed_at.get(target, now)
            for each in overlay.candidates
            if each.fresh and each.admission is not Admission.NONE
            for target in (each.cluster, each.stable_id)
        }
        self.unchecked_at = {model: self.unchecked_at.get(model, now) for model in overlay.unchecked_models}
        self.overlay, self.accepted_at = overlay, now
        for view in self._views:
            view.snapshot = self._index(view.clusters, view.sites)
        is_same = before is not None and before.digest == overlay.digest
        return ReloadOutcome.REFRESHED if is_same else ReloadOutcome.ACCEPTED

    def _reject(self, rejected: OverlayRejected, now: float) -> ReloadOutcome:
        self.rejections[rejected.reason] += 1
        self.last_rejection = Rejection(reason=rejected.reason, at=now)
        self.detail = rejected.detail
        return ReloadOutcome.REJECTED

    def _index(self, clusters: Container[str], sites: Mapping[str, str] | None) -> Snapshot | None:
        if self.overlay is None:
            return None
        return replace(index(self.overlay, clusters, self.accepted_at, sites), prior_age_s=self._prior_age_s)
