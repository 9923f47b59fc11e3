"""Add a lab's custom resources, and the workloads that its objects own, to the last wait of a run."""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from forge.app.readiness.owned import OwnedWorkload, OwnedWorkloads
from forge.app.readiness.resources import ResourceTarget, resource_targets
from forge.app.readiness.wait_steps import last_waits
from forge.app.readiness.waits import Awaited, Waits
from forge.app.readiness.workloads import WorkloadTarget
from forge.app.restarts.once_ready import OnceReady
from forge.errors import OperationFailed
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.readiness.patience import Expectation
from forge.plan.values import Desired, Key, Recorded
from forge.threads import parallel_map

_SEARCH_EVERY_S = 2.0
"""The pause between searches for owned workloads.

A search lists all pods, which is too slow for each poll.
"""


class Operands:
    """Tracks the lab's custom resources during a wait, and the workloads that operators create for them.

    Args:
        steps: By cluster, the records of the steps that the run waits for.
        expected: Returns for a step how long to wait for its objects, and whether they must become ready.
        changed: The resources that the plan acts on.
        held: The UIDs of the workloads that a fault has stopped.
        once_ready: Returns for a step the record of which workloads in its cluster have been ready before.
    """

    def __init__(
        self,
        lab: LabAdapters,
        steps: Mapping[str, Sequence[Recorded]],
        expected: Callable[[Key], Expectation],
        changed: Collection[Key],
        held: Collection[str],
        once_ready: Callable[[Key], OnceReady],
    ) -> None:
        self._lab = lab
        self._steps = steps
        self._expected = expected
        self._changed = changed
        self._held = held
        self._once_ready = once_ready
        self._searches = [OwnedWorkloads(lab, cluster, records) for cluster, records in steps.items()]
        self._resources: dict[str, Awaited] = {}
        self._workloads: dict[tuple[Key, tuple[str, ...]], tuple[WorkloadTarget, Awaited]] = {}
        self._next_search_at = 0.0

    def resources(
        self, waits: Waits, desired: Mapping[Key, Desired], reaction_s: float, timeout_s: float
    ) -> Iterator[Awaited]:
        """Yield a readiness wait for each object that is judged by its status, such as a custom resource.

        A resource's operator gets *reaction_s* seconds to act after the resource is written, and again after
        a changed workload has come up, since that workload may be the operator itself. It gets the same time
        after each workload that it has made, since it may work in stages: a database, a migration, then a
        server. A resource that is unchanged and owns nothing needs no such time.
        """
        # An operator may keep creating Jobs for ever, so its extra time is capped at the timeout.
        timeout_at = time.time() + timeout_s

        def settled_at(target: ResourceTarget, records: Mapping[Key, Recorded]) -> float:
            moments = [min(part.progressed_at, timeout_at) for part in self._resources[target.ref.uid].parts]
            steps = [target.owner, *(target.wait.followers if target.wait else ())]
            moments += [records[step].at for step in steps if step in self._changed and step in records]
            return max(waits.workload_ready_at, *moments) + reaction_s if moments else 0.0

        def has_parts(ref: ObjectRef) -> bool:
            return bool(self._resources[ref.uid].parts)

        for cluster, steps in self._steps.items():
            records = {step.key: step for step in steps}
            for target in resource_targets(
                self._lab, steps, last_waits(self._lab, cluster, desired, records)
            ):
                ref = target.ref
                target.has_parts = partial(has_parts, ref)
                expected = self._expected(target.owner)
                if expected.may_fail:
                    target.settled_at = partial(settled_at, target, records)
                self._resources[ref.uid] = Awaited(target, expected, is_changed=False)
                yield self._resources[ref.uid]

    def new_workloads(self, is_last_poll: bool) -> list[Awaited] | None:
        """Return readiness waits for the operator-owned workloads that have appeared since the last search.

        Return None if an API server has a transient error. Except on the last poll, searches are
        rate-limited.
        """
        if not is_last_poll and time.monotonic() < self._next_search_at:
            return []
        appeared_at = time.time() if self._next_search_at else 0.0  # the first search finds old ones
        self._next_search_at = time.monotonic() + _SEARCH_EVERY_S
        try:
            by_cluster = parallel_map(OwnedWorkloads.find, self._searches, 4)
        except OperationFailed as error:
            if not error.is_transient:
                raise
            return None
        new = []
        for found in by_cluster:
            for owned in found:
                if owned.ref.uid in self._held:
                    continue
                if (owned.step, owned.ref.identity) not in self._workloads:
                    new.append(self._add(owned, appeared_at))
                self._update(owned)
        return new

    def _add(self, owned: OwnedWorkload, appeared_at: float) -> Awaited:
        target = WorkloadTarget.of_owned(self._lab, owned)
        awaited = Awaited(target, self._expected(owned.step), is_changed=False, progressed_at=appeared_at)
        self._workloads[owned.step, owned.ref.identity] = target, awaited
        if owned.root.uid in self._resources:
            self._resources[owned.root.uid].parts.append(awaited)
        return awaited

    def _update(self, owned: OwnedWorkload) -> None:
        target, awaited = self._workloads[owned.step, owned.ref.identity]
        target.ref = owned.ref  # its operator may have made it anew
        target.last_success = owned.last_success
        once_ready = self._once_ready(owned.step)
        once_ready.note([owned.live])
        awaited.expected = self._expected(owned.step)
        if once_ready.must_become_ready(owned.live):
            awaited.expected = replace(awaited.expected, is_required=True)
