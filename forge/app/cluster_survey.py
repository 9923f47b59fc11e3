"""Judge the readiness of a cluster's objects once, for `status` and `stack status`."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from forge.app.readiness.builds import NodeBuilds
from forge.app.readiness.owned import OwnedWorkloads
from forge.app.readiness.resources import ResourceTarget, resource_targets, unprovided
from forge.app.readiness.single_look import Look
from forge.app.readiness.wait_steps import last_waits
from forge.app.readiness.workloads import WorkloadTarget
from forge.app.restarts.made_workloads import MadeWorkloads
from forge.app.workloads import programs_of
from forge.host.clusters.input_digests import InputDigests
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.readiness.states import Cause, Verdict, not_judged
from forge.plan.reports.status import WorkloadStatus
from forge.plan.step_traits import awaits_readiness
from forge.plan.values import Desired, Key, Recorded
from forge.stack.readiness.custom_resources import is_custom
from forge.threads import parallel_map
from praxis_frozen import Frozen

_WORKERS = 16
_DEFINITIONS = ("Namespace", "CustomResourceDefinition")
"""Kubernetes kinds that can make a step unhealthy, but whose presence does not show that it is healthy."""


class ClusterSurvey(Frozen):
    """Checks the readiness of the Kubernetes objects that a lab's steps have applied to one cluster.

    `desired` is empty if forge.yaml cannot be loaded.
    """

    lab: LabAdapters
    state_dir: Path
    cluster: str
    desired: Mapping[Key, Desired]
    builds: NodeBuilds
    records: Mapping[Key, Recorded]

    def verdicts(
        self,
        steps: Sequence[Recorded],
        look: Look,
        on_workload: Callable[[Key, WorkloadStatus], None] = lambda *_: None,
    ) -> list[tuple[Key, ObjectRef, Verdict]]:
        """Return the readiness of the steps' workloads and other checked objects, as (step, object, verdict).

        Workloads that those objects own, such as an operator's pods, are included. A Namespace or a CRD is
        listed only if it has a problem.
        """
        position = {key: index for index, key in enumerate(self.desired)}
        steps = sorted(steps, key=lambda step: position.get(step.key, -1))
        targets = list(self._targets(steps))
        verdicts = parallel_map(lambda one: _judge(one, look), targets, _WORKERS)
        found = []
        for target, verdict in zip(targets, verdicts, strict=True):
            if isinstance(target, WorkloadTarget) and (workload := target.status(verdict)):
                on_workload(target.owner, workload)
            is_definition = target.ref.kind in _DEFINITIONS and not is_custom(target.ref.api_version)
            if verdict.cause is not Cause.NONE or not is_definition:
                found.append((target.owner, target.ref, verdict))
        awaited = [step for step in steps if self._is_awaited(step.key)]
        return [*found, *unprovided(self.lab.kube(self.cluster), awaited)]

    def _targets(self, steps: Sequence[Recorded]) -> Iterator[WorkloadTarget | ResourceTarget]:
        made = MadeWorkloads(InputDigests(self.state_dir, self.cluster))
        for step in steps:
            is_awaited = self._is_awaited(step.key)
            for ref in (*programs_of(self.lab.kube(self.cluster), step), *made.of(step.key)):
                if is_awaited or not ref.is_self_deleting:
                    yield WorkloadTarget(self.lab, step.key, ref, self.builds)
        waits = last_waits(self.lab, self.cluster, self.desired, self.records)
        yield from (one for one in resource_targets(self.lab, steps, waits) if self._is_awaited(one.owner))
        for owned in OwnedWorkloads(self.lab, self.cluster, steps).find():
            if self._is_awaited(owned.step):
                yield WorkloadTarget.of_owned(self.lab, owned)

    def _is_awaited(self, step: Key) -> bool:
        return step not in self.desired or awaits_readiness(self.desired[step])


def _judge(target: WorkloadTarget | ResourceTarget, look: Look) -> Verdict:
    verdict = look.judge(target.observe())
    if (
        verdict.cause is Cause.NONE
        and isinstance(target, WorkloadTarget)
        and (image := target.earlier_build())
    ):
        remedy = f"to run it again: praxis-forge up --replace {target.owner}"
        return not_judged(f"not judged: it runs an earlier build of {image}; {remedy}")
    return verdict
