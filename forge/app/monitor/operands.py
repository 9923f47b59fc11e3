"""Check the readiness of custom resources, volume claims and the like, for the lab's web page.

`status` checks these objects too, but the monitor does not find them by listing workloads.
"""

from collections.abc import Collection, Iterator, Mapping
from functools import partial

from forge.app.readiness.owned import OwnedWorkloads
from forge.app.readiness.resources import resources_of, unprovided
from forge.app.readiness.single_look import Look
from forge.app.readiness.wait_steps import last_waits
from forge.app.readiness.workloads import WorkloadTarget
from forge.app.workloads import unless_refused
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Verdict
from forge.plan.values import Desired, Key
from forge.stack.readiness.custom_resources import judge_resource
from forge.stack.readiness.owned_runs import has_succeeded
from forge.state.model import State


def other_verdicts(
    lab: LabAdapters, state: State, cluster: str, desired: Mapping[Key, Desired], look: Look
) -> dict[ObjectRef, Verdict]:
    """Return the readiness of a cluster's applied objects that the ordinary workload lists do not cover.

    These are custom resources and their Jobs and pods, Jobs that delete themselves, load balancers and volume
    claims.
    """
    kube = lab.kube(cluster)
    steps = [r for key, r in state.resources.items() if (key.kind, key.cluster) == ("step", cluster)]
    resources: list[ObjectRef] = []
    targets = []
    for step in steps:
        resources += resources_of(step)
        targets += [WorkloadTarget(lab, step.key, ref) for ref in step.objects if ref.is_self_deleting]
    if resources:
        for owned in OwnedWorkloads(lab, cluster, steps).find(
            only=("replicasets.apps", "pods", "jobs.batch")
        ):
            if not has_succeeded(owned.live):
                targets.append(WorkloadTarget.of_owned(lab, owned))
    verdicts = {ObjectRef(*ref.address): verdict for _, ref, verdict in unprovided(kube, steps)}
    waits = last_waits(lab, cluster, desired, {step.key: step for step in steps})
    for live in _read_resources(kube, resources):
        wait = waits.get(ObjectRef.of(live).identity)
        verdicts[ObjectRef.of(live)] = judge_resource(live, wait.state if wait else None)
    for target in targets:
        if program := unless_refused(target.observe):
            verdicts[ObjectRef(*target.ref.address)] = look.judge(program)
    return verdicts


def _read_resources(kube: Kube, refs: Collection[ObjectRef]) -> Iterator[Object]:
    """Yield the live Kubernetes objects for *refs*, skipping those that are missing or may not be read.

    One request is made for each kind and namespace, because the web page polls often.
    """
    identities = {ref.identity for ref in refs}
    for group, kind, namespace in {identity[:3] for identity in identities}:
        for live in unless_refused(partial(kube.select, f"{kind}.{group}", namespace)) or ():
            if ObjectRef.of(live).identity in identities:
                yield live
