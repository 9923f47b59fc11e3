"""Format a routing decision as access log fields.

Per-candidate fields are cached with the snapshot, and the overlay contract bounds their length. They include
no tenant, session, address or credential.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from edge.chain import Attempt
from edge.filters.grid_route.targets import RouteTarget
from edge.routing.sessions.bindings import BindingOutcome
from edge.routing.snapshot import Snapshot
from grid.contract.overlay import Candidate


@dataclass(slots=True)
class DecisionFormatter:
    """Formats the access log fields that say which candidate a request was routed to.

    `site` and `region` are this gateway's own, from its configuration. If the routing overlay names the
    gateway's site, that name is logged instead.
    """

    site: str
    region: str
    _tenths: int = -1
    _age: str = ""

    def record(
        self,
        snapshot: Snapshot,
        target: RouteTarget | None,
        binding: BindingOutcome,
        attempts: Sequence[Attempt],
        age_s: float | None,
    ) -> str:
        """Format one routing decision as JSON members with a leading comma.

        target: the chosen candidate's route target; None if no candidate was chosen.
        age_s: the overlay's age; None for static candidates. A negative age, after a clock step, is logged as
            0.
        """
        if target is None:
            text = self._format(snapshot, None, binding)
        else:
            text = target.log_fields.get(binding) or self._format_cached(snapshot, target, binding)
        if age_s is not None:
            tenths = int(age_s * 10) if age_s > 0 else 0
            if tenths != self._tenths:
                self._tenths, self._age = tenths, f',"age_s":{tenths / 10}'
            text += self._age
        return text + _attempt_fields(attempts) if attempts else text

    def _format_cached(self, snapshot: Snapshot, target: RouteTarget, binding: BindingOutcome) -> str:
        text = target.log_fields[binding] = self._format(snapshot, target.candidate, binding)
        return text

    def _format(self, snapshot: Snapshot, candidate: Candidate | None, binding: BindingOutcome) -> str:
        fields: dict[str, object] = {**self._overlay_fields(snapshot)}
        if binding is not BindingOutcome.NO_SESSION:
            fields["binding"] = binding
        if candidate is not None:
            fields |= _candidate_fields(candidate)
        return _members(fields)

    def _overlay_fields(self, snapshot: Snapshot) -> dict[str, str]:
        overlay = snapshot.overlay
        fields = {"site": overlay.site or self.site, "region": self.region}
        fields |= {"revision": overlay.label, "digest": overlay.digest}
        return {name: value for name, value in fields.items() if value}


def _candidate_fields(candidate: Candidate) -> dict[str, object]:
    fields: dict[str, object] = {"provider": candidate.site, "admission": candidate.admission}
    if candidate.tier is not None:
        fields["tier"] = candidate.tier
    return {**fields, "rank": candidate.rank}


def _attempt_fields(attempts: Iterable[Attempt]) -> str:
    """Format the attempts that failed over as the access log's `attempts` field, without duplicates.

    A queued request may have repeated the same attempt many times.
    """
    tried = [
        {"candidate": attempt.candidate, "cluster": attempt.cluster, "fault": attempt.cause}
        for attempt in dict.fromkeys(attempts)
    ]
    return _members({"attempts": tried})


def _members(fields: Mapping[str, object]) -> str:
    return "," + json.dumps(fields, separators=(",", ":"))[1:-1]
