"""Delete objects and their dependents in reverse apply order, and wait until they are gone."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from forge.host.kube import errors
from forge.host.kube.api_resources import ApiResource
from forge.host.kube.apply_order import rank
from forge.host.kube.discovery import ResourceDiscovery
from forge.host.kube.retry import WRITE_BUDGET_S, RetryBudget
from forge.host.kube.session import METADATA, ApiSession
from forge.plan.data_safety.ownership import is_owned
from forge.plan.interfaces.progress import Cancel
from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Owner
from forge.threads import parallel_map

_WORKERS = 8
_TIMEOUT_S = 300.0
"""How long to wait for a deleted object to disappear, in seconds.

A namespace first terminates its pods, whose default grace period is 30 s.
"""


class DeleteOperation:
    """Deletes a set of objects in reverse apply order. With an *owner*, only its objects are deleted."""

    def __init__(
        self,
        session: ApiSession,
        discovery: ResourceDiscovery,
        owner: Owner | None,
        cancel: Cancel,
        grace_s: int | None,
    ) -> None:
        self._session = session
        self._discovery = discovery
        self._owner = owner
        self._grace = {} if grace_s is None else {"gracePeriodSeconds": grace_s}
        self._budget = RetryBudget(WRITE_BUDGET_S, cancel)

    def run(self, refs: Collection[ObjectRef]) -> tuple[ObjectRef, ...]:
        """Delete the objects, wait until they are gone, and return the ones that were deleted.

        Raises FG0750 for an object that stays terminating.
        """
        ranks: dict[int, list[ObjectRef]] = {}
        for ref in refs:
            ranks.setdefault(rank(ref.api_version, ref.kind), []).append(ref)
        return tuple(ref for number in sorted(ranks, reverse=True) for ref in self._delete_all(ranks[number]))

    def _delete_all(self, refs: Sequence[ObjectRef]) -> list[ObjectRef]:
        results = parallel_map(self._request_deletion, refs, _WORKERS)
        terminating = [result for result in results if result]
        parallel_map(
            lambda target: wait_until_deleted(self._session, *target, self._budget), terminating, _WORKERS
        )
        return [ref for ref, result in zip(refs, results, strict=True) if result]

    def _request_deletion(self, ref: ObjectRef) -> tuple[ApiResource, ObjectRef] | None:
        """Request an object's deletion, and return its API resource and its ref with the uid.

        Returns None, deleting nothing, if the object is absent, has another owner or was replaced.
        """
        resource = self._discovery.kind(ref.api_version, ref.kind)
        if resource is None:
            return None
        live = _read_metadata(self._session, resource, ref, self._budget)
        if live is None or (self._owner is not None and not is_owned(live, self._owner)):
            return None
        uid = str(live["metadata"]["uid"])
        if ref.uid and ref.uid != uid:
            return None
        options = {
            "kind": "DeleteOptions",
            "apiVersion": "v1",
            "propagationPolicy": _propagation_policy(ref),
            "preconditions": {"uid": uid},
            **self._grace,
        }
        path, action = (
            resource.path(ref.namespace or self._session.namespace, ref.name),
            f"delete {errors.describe(ref)}",
        )
        # 409: the name belongs to another object by now.
        self._session.request("DELETE", path, action, self._budget, body=options, ignore=(404, 409))
        return resource, replace(ref, uid=uid)


def wait_until_deleted(
    session: ApiSession, resource: ApiResource, ref: ObjectRef, budget: RetryBudget
) -> Object | None:
    """Wait until the Kubernetes object with *ref*'s uid is gone.

    Returns the metadata of a new object that has taken its name, or None. Raises FG0750 on timeout.
    """
    live = None
    for _ in session.poll(f"delete {errors.describe(ref)}", _TIMEOUT_S, budget.cancel):
        live = _read_metadata(session, resource, ref, budget)
        if live is None or live["metadata"].get("uid") != ref.uid:
            return live
    raise errors.still_terminating(errors.describe(ref), live or {}, _TIMEOUT_S)


def _read_metadata(
    session: ApiSession, resource: ApiResource, ref: ObjectRef, budget: RetryBudget
) -> Object | None:
    path = resource.path(ref.namespace or session.namespace, ref.name)
    return session.request("GET", path, f"read {errors.describe(ref)}", budget, accept=METADATA)


def _propagation_policy(ref: ObjectRef) -> str:
    """Return the `propagationPolicy` with which to delete a Kubernetes object.

    It is Foreground for workloads other than Pods and for custom resources, so that waiting includes their
    pods. Other kinds get Background: nothing waits for their dependents, and a controller could keep
    recreating them.
    """
    if ref.kind == "Pod":
        return "Background"  # no need to wait for the garbage collector
    return "Foreground" if rank(ref.api_version, ref.kind) in (2, 3) else "Background"
