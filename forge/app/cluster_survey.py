"""Judge everything in a cluster that `up` waits for or names, for `status` and `stack status`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from forge.app.readiness.builds import NodeBuilds
from forge.app.readiness.owned import OwnedWorkloads
from forge.app.readiness.resources import ResourceTarget, resources_of, unprovided
from forge.app.readiness.single_look import Look
from forge.app.readiness.workloads import WorkloadTarget
from forge.app.restarts.made_workloads import MadeWorkloads
from forge.app.workloads import programs_of
from forge.host.clusters.input_digests import InputDigests
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.readiness import Verdict
from forge.plan.step_traits import awaits_readiness
from forge.plan.values import Desired, Key, Recorded
from forge.threads import parallel_map

_WORKERS = 16


@dataclass(frozen=True, slots=True)
class ClusterSurvey:
    """The objects of one cluster. desired: empty if forge.yaml cannot be loaded."""

    lab: LabAdapters
    state_dir: Path
    cluster: str
    desired: Mapping[Key, Desired]
    builds: NodeBuilds

    def verdicts(self, steps: Sequence[Recorded], look: Look) -> list[tuple[Key, ObjectRef, Verdict]]:
        """Return the verdict on each object of these steps and each workload that they own, with its step."""
        targets = list(self._targets(steps))
        found = parallel_map(lambda one: (one.owner, one.ref, look.judge(one.observe())), targets, _WORKERS)
        awaited = [step for step in steps if self._is_awaited(step.key)]
        return [*found, *unprovided(self.lab.kube(self.cluster), awaited)]

    def _targets(self, steps: Sequence[Recorded]) -> Iterator[WorkloadTarget | ResourceTarget]:
        made = MadeWorkloads(InputDigests(self.state_dir, self.cluster))
        for step in steps:
            is_awaited = self._is_awaited(step.key)
            for ref in (*programs_of(self.lab.kube(self.cluster), step), *made.of(step.key)):
                if is_awaited or not ref.is_self_deleting:
                    yield WorkloadTarget(self.lab, step.key, ref, self.builds)
            if is_awaited:
                yield from (
                    ResourceTarget(self.lab, step.key, ref, self.desired) for ref in resources_of(step)
                )
        for owned in OwnedWorkloads(self.lab, self.cluster, steps).find():
            if self._is_awaited(owned.step):
                yield WorkloadTarget.of_owned(self.lab, owned)

    def _is_awaited(self, step: Key) -> bool:
        return step not in self.desired or awaits_readiness(self.desired[step])
