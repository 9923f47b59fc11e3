"""Find the workloads that the lab's objects own, such as the Deployment that an operator makes.

Kubernetes has no query for an object's dependents. So we list the workloads, and follow the `ownerReferences`
of each upwards until they reach an object of the lab. The owners on the way may be of any kind.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from functools import partial
from itertools import product

from forge.app.workloads import ref_of, unless_refused
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import Driver
from forge.plan.values import Key, Recorded
from forge.stack.readiness.conditions import WaitState
from forge.stack.readiness.custom_resources import is_custom
from forge.stack.readiness.jobs import outcome
from forge.stack.readiness.owned_runs import created_at, has_succeeded
from forge.threads import parallel_map
from praxis_frozen import Frozen

_ON_EMBEDDED = ("deployments.apps", "replicasets.apps", "pods")
_RESOURCES = (*_ON_EMBEDDED, "statefulsets.apps", "daemonsets.apps", "jobs.batch")
_PARTS = {
    ("apps/v1", "Deployment"): "ReplicaSet",
    ("apps/v1", "ReplicaSet"): "Pod",
    ("apps/v1", "StatefulSet"): "Pod",
    ("apps/v1", "DaemonSet"): "Pod",
    ("batch/v1", "Job"): "Pod",
}
"""For each kind of workload, the kind of its children, which are judged together with their owner."""
_NOT_FOLLOWED = (("batch/v1", "CronJob"), ("v1", "Node"))
"""Owners that are not followed when a workload is traced back to the lab's objects.

A CronJob's Jobs come and go on a schedule of their own. A Node owns its static pods.
"""


class OwnedWorkload(Frozen):
    """A workload that no step applied, but that one of the lab's objects owns, such as an operator's Job.

    Attributes:
        ref: The workload.
        root: The object that a step applied and that owns the workload, directly or not.
        step: The step that applied `root`.
        live: The workload's Kubernetes object, as it was listed.
        last_success: The creation timestamp of the newest Job or pod under `root` that has succeeded, or "".
    """

    ref: ObjectRef
    root: ObjectRef
    step: Key
    live: Object = field(repr=False)
    last_success: str = ""


class OwnedWorkloads:
    """Finds the workloads in one cluster that the lab's objects own. `find` may be called repeatedly.

    Args:
        steps: The records of the cluster's steps, in order. An object that several steps write belongs to the
            last of them.
    """

    def __init__(self, lab: LabAdapters, cluster: str, steps: Iterable[Recorded]) -> None:
        self._kube = lab.kube(cluster)
        self._driver = lab.clusters.driver(cluster)
        self._history = lab.job_history(cluster)
        self._applied: dict[str, tuple[ObjectRef, Recorded]] = {}
        for step in steps:
            self._applied |= {ref.uid: (ref, step) for ref in step.objects if ref.uid}

    def find(self, only: Sequence[str] = ()) -> list[OwnedWorkload]:
        """Return the workloads that the lab's objects own, such as an operator's Deployments and Jobs.

        This includes deleted Jobs that failed recently. *only* limits the resource types that are listed,
        such as `pods`.
        """
        if not self._applied:
            return []
        owners: dict[str, Object | None] = {}
        found = {}
        deleted = []
        for seen in self._history.all():
            state = outcome(seen.job).state
            if state is WaitState.WAITING or (owned := self._trace(seen.job, owners)) is None:
                continue
            deleted.append(owned)
            # The failure of a deleted Job counts until its step runs again.
            is_recent = seen.is_new or seen.seen_at >= self._applied[owned.root.uid][1].at
            if state is WaitState.FAILED and is_recent:
                found[owned.ref.identity] = owned
        for live in self._list(only):
            if owned := self._trace(live, owners):
                found[owned.ref.identity] = owned
        successes: dict[str, str] = {}
        for one in (*deleted, *found.values()):
            if has_succeeded(one.live):
                successes[one.root.uid] = max(successes.get(one.root.uid, ""), created_at(one.live))
        return [replace(one, last_success=successes.get(one.root.uid, "")) for one in found.values()]

    def _list(self, only: Sequence[str]) -> Iterator[Object]:
        def select(query: tuple[str, str]) -> tuple[Object, ...]:
            return unless_refused(partial(self._kube.select, *query)) or ()

        resources = _ON_EMBEDDED if self._driver is Driver.EMBEDDED else _RESOURCES
        chosen = [one for one in resources if not only or one in only]
        for objects in parallel_map(select, list(product(chosen, self._namespaces())), 4):
            yield from objects

    def _namespaces(self) -> set[str]:
        """Return the namespaces in which to list workloads, where "" means all namespaces.

        In a cluster that Forge did not create, only the namespaces of the lab's objects are searched, unless
        the lab has applied a cluster-scoped custom resource.
        """
        refs = [ref for ref, _ in self._applied.values()]
        if self._driver is not Driver.EXISTING:
            return {""}
        return {ref.namespace for ref in refs if ref.namespace or is_custom(ref.api_version)}

    def _trace(self, workload: Object, owners: dict[str, Object | None]) -> OwnedWorkload | None:
        """Follow a workload's owners up to an object of the lab, or return None if there is none.

        The result is also None for a workload that a step applied, and for a part of another workload, such
        as a ReplicaSet's pod. *owners* caches the owners that were read, by UID.
        """
        ref = ref_of(workload)
        queue = _owners_of(workload)
        if ref.uid in self._applied or any(_PARTS.get(_kind(owner)) == ref.kind for owner in queue):
            return None
        visited = set()
        while queue:
            owner = queue.pop(0)
            uid = owner["uid"]
            if uid in visited or _kind(owner) in _NOT_FOLLOWED:
                continue
            visited.add(uid)
            if uid in self._applied:
                root, step = self._applied[uid]
                return OwnedWorkload(ref, root, step.key, workload)
            if uid not in owners:
                owners[uid] = unless_refused(
                    partial(self._kube.get, *_kind(owner), ref.namespace, owner["name"])
                )
            live = owners[uid]
            if live is not None and live["metadata"]["uid"] == uid:
                queue += _owners_of(live)
        return None


def _owners_of(live: Object) -> list[Mapping[str, str]]:
    return list(live["metadata"].get("ownerReferences") or ())


def _kind(owner: Mapping[str, str]) -> tuple[str, str]:
    return owner["apiVersion"], owner["kind"]
