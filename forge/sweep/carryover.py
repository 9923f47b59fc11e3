"""Decide whether an earlier round may have caused an outage. No I/O.

A proxy that still avoids one replica makes the loss of the other an outage. That takes two things: an earlier
fault on something that could have taken over, and a part of the lab that can remember it. So the outage of a
lone database is judged on any lab.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from forge.plan.renewal import LabSurvey, Renewal, StaleSetup
from forge.plan.service_graph import ServiceGraph
from forge.sweep.outcomes import Outcome, Row
from forge.sweep.selection import Experiment


@dataclass(frozen=True, slots=True)
class Layout:
    """How the services of a running lab belong together.

    Attributes:
        ports: Those on which each running service listens.
        entrance: The service that gets the sweep's requests, if that is known. Nothing can replace it.
    """

    graph: ServiceGraph
    ports: Mapping[str, Collection[int]]
    entrance: str = ""

    def stand_ins(self, name: str) -> set[str]:
        """Return the services that might take over from this one."""
        if name == self.entrance or name not in self.ports:
            return set()
        others = self.ports.keys() - {name, self.entrance}
        return {
            other for other in others if self._are_alike(name, other) and not self._are_tiers(name, other)
        }

    def _are_alike(self, first: str, second: str) -> bool:
        if set(self.ports[first]) & set(self.ports[second]):
            return True
        if bool(self.ports[first]) != bool(self.ports[second]):  # a server and its worker
            return False
        return self._program(first) == self._program(second)

    def _program(self, name: str) -> str:
        service = self.graph.services[name]
        if service.image:
            return service.image
        words = " ".join(service.arguments).split()
        return next((word for word in words if word not in ("sh", "/bin/sh", "-c", "exec")), "")

    def _are_tiers(self, first: str, second: str) -> bool:
        """Whether one is the other's client. A standby depends on its primary too, but shares a client."""
        graph = self.graph
        is_chain = first in graph.with_dependencies([second]) or second in graph.with_dependencies([first])
        return is_chain and not any({first, second} <= graph.used_by(name) for name in self.ports)


def with_carryover_judged(row: Row, earlier: Sequence[Row], survey: LabSurvey, layout: Layout) -> Row:
    """Make an outage `not-judged` if one of the *earlier* rounds may have caused it."""
    is_outage = row.outcome is Outcome.DOWN or (row.outcome is Outcome.BROKEN and row.failed > 0)
    if not is_outage or row.experiment.is_outage_expected:
        return row
    if any(one.outcome is Outcome.DOWN and one.experiment.label == row.experiment.label for one in earlier):
        return row  # it is known to be a single point of failure
    for one in earlier:
        if one.requests and _may_have_caused(one, row.experiment, survey, layout):
            return replace(row, outcome=Outcome.NOT_JUDGED).with_notes(
                f"requests failed, but the lab may still remember {one.experiment}; "
                f"to judge it, sweep only {row.experiment} on a newly started lab"
            )
    return row


def _may_have_caused(earlier: Row, experiment: Experiment, survey: LabSurvey, layout: Layout) -> bool:
    may_have_failed_over = earlier.outcome is not Outcome.DOWN
    if not experiment.target.startswith("service/"):
        is_another = bool(experiment.pod) or earlier.experiment.target != experiment.target
        is_stand_in = is_another and earlier.experiment.program == experiment.program
        return survey.renewal is Renewal.NONE and is_stand_in and may_have_failed_over
    name = experiment.target.removeprefix("service/")
    hit = earlier.experiment.target.removeprefix("service/")
    stand_ins = layout.stand_ins(name)
    behind = layout.graph.with_dependencies([name]) - stand_ins
    if hit == name or not survey.remembering - behind:
        return False
    if hit in stand_ins:
        return may_have_failed_over
    return hit in layout.graph.with_dependencies(stand_ins)  # a replica fails with its database


def may_need_setup(row: Row, stale: Sequence[StaleSetup], layout: Layout) -> bool:
    """Whether an outage may be due to a restarted server, such as a proxy that a job told of the standby."""
    name = row.experiment.target.removeprefix("service/")
    stand_ins = layout.stand_ins(name)
    if row.outcome is not Outcome.DOWN or row.experiment.is_outage_expected or not stand_ins:
        return False
    behind = layout.graph.with_dependencies([name]) - stand_ins
    return any(one.server not in behind for one in stale)
