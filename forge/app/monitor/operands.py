"""Read what `status` judges in a cluster, and the page's lists of the usual workloads do not show."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial

from forge.app.readiness.owned import OwnedWorkloads
from forge.app.readiness.resources import resources_of
from forge.app.readiness.workloads import WorkloadTarget
from forge.app.workloads import unless_refused
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.readiness import Verdict, judge
from forge.stack.custom_resources import judge_resource
from forge.state.model import State


def unready_objects(
    lab: LabAdapters, state: State, cluster: str, listed: Collection[ObjectRef]
) -> dict[ObjectRef, Verdict]:
    """Return the custom resources, their pods and the deleted Jobs that are neither ready nor listed."""
    steps = [r for key, r in state.resources.items() if (key.kind, key.cluster) == ("step", cluster)]
    resources: list[ObjectRef] = []
    targets = []
    for step in steps:
        resources += resources_of(step)
        targets += [WorkloadTarget(lab, step.key, ref) for ref in step.objects if ref.is_self_deleting]
    if resources:
        for owned in OwnedWorkloads(lab, cluster, steps).find(only=("replicasets.apps", "pods")):
            targets.append(WorkloadTarget(lab, owned.step, owned.ref, root=owned.root))
    verdicts = dict(_judge_resources(lab.kube(cluster), resources))
    for target in targets:
        ref = ObjectRef(*target.ref.address)
        if ref not in listed and (program := unless_refused(target.observe)):
            verdicts[ref] = judge(program)
    return {ref: verdict for ref, verdict in verdicts.items() if verdict.reason}


def _judge_resources(kube: Kube, refs: Collection[ObjectRef]) -> Iterator[tuple[ObjectRef, Verdict]]:
    """Make one request for each kind and namespace, since the page asks every few seconds."""
    identities = {ref.identity for ref in refs}
    for group, kind, namespace in {identity[:3] for identity in identities}:
        for live in unless_refused(partial(kube.select, f"{kind}.{group}", namespace)) or ():
            if ObjectRef.of(live).identity in identities:
                yield ObjectRef.of(live), judge_resource(live)
