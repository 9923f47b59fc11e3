"""Fetch the live workloads that a step applied or installed with helm."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from forge.errors import OperationFailed
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.values import Recorded
from forge.stack.objects.drift import is_helm_ref
from forge.stack.readiness.rollout import KINDS

_PROGRAMS = {*(("apps/v1", kind) for kind in (*KINDS, "ReplicaSet")), ("batch/v1", "Job"), ("v1", "Pod")}


def workloads_of(kube: Kube, record: Recorded) -> Iterator[Object]:
    """Yield the live objects of the Deployments, StatefulSets and DaemonSets that a step has applied.

    This includes those of its Helm releases. Workloads that have been deleted are skipped.
    """
    for ref in record.objects:
        if ref.api_version == "apps/v1" and ref.kind in KINDS:
            found = kube.get(ref.api_version, ref.kind, ref.namespace, ref.name)
            if found is not None:
                yield found
    for release in () if any(map(is_helm_ref, record.objects)) else record.releases:
        for kind in KINDS:
            yield from _of_release(kube, release, kind)


def programs_of(kube: Kube, record: Recorded) -> list[ObjectRef]:
    """Return references to a step's objects that run containers: workloads, Jobs and bare pods.

    If the record names a Helm release but none of its objects, those are looked up in the cluster.
    """
    refs = [ref for ref in record.objects if (ref.api_version, ref.kind) in _PROGRAMS]
    if record.releases and not any(map(is_helm_ref, record.objects)):
        refs += map(ref_of, workloads_of(kube, replace(record, objects=())))
    return [
        ObjectRef(*ref.address, ref.uid, fields=ref.fields if ref.is_self_deleting else "") for ref in refs
    ]


def ref_of(live: Object) -> ObjectRef:
    return replace(ObjectRef.of(live), uid=live["metadata"]["uid"])


def unless_refused[T](read: Callable[[], T]) -> T | None:
    """Call *read* and return its result, or None if the Kubernetes request fails with a permanent error.

    An example is a request that RBAC forbids in a cluster that Forge did not create. A transient error is
    raised.
    """
    try:
        return read()
    except OperationFailed as error:
        if error.is_transient:
            raise
        return None


def _of_release(kube: Kube, release: HelmRelease, kind: str) -> Iterator[Object]:
    resource, selector = f"{kind.lower()}s.apps", "app.kubernetes.io/managed-by=Helm"
    for found in unless_refused(lambda: kube.find(resource, release.namespace, selector=selector)) or ():
        if (found["metadata"].get("annotations") or {}).get("meta.helm.sh/release-name") == release.name:
            yield found
