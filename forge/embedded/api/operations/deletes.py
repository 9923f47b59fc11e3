"""Object deletion: preconditions, finalizers and grace periods.

An object with finalizers or a grace period only gets a deletionTimestamp. It is removed with its last
finalizer, or by a later delete with no grace period. The propagation policy becomes a finalizer for the
garbage collector.
"""

from datetime import timedelta
from typing import Any

from forge.embedded.api import status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Json, ObjectKey, Record, dig, encode
from forge.embedded.api.operations import options, reads, strategy, views
from forge.embedded.api.operations.options import ListOptions, Query
from forge.embedded.api.resources import Resource
from forge.embedded.api.schema.model import Cause
from praxis_frozen import Frozen

FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"
_POLICIES = ("Foreground", "Background", "Orphan")
_PROTECTED_NAMESPACES = ("default", "kube-system", "kube-public")


class DeleteOptions(Frozen):
    """Parsed DeleteOptions. A `grace_s` of None uses the object's own grace period."""

    grace_s: int | None = None
    uid: str = ""
    version: str = ""
    policy: str = ""
    dry_run: bool = False


class DeleteResult(Frozen):
    """The object's last state, and whether it was removed (`gone`) or only marked for deletion."""

    record: Record
    gone: bool


def delete_options(body: Json | None, query: Query) -> DeleteOptions:
    """Parse DeleteOptions from the request body or, without a body, from the query.

    `dryRun` in the query applies in both cases. Raises 400 for a grace period that is not a number, and 422
    for an invalid option.
    """
    given: dict[str, Any] = dict(body or {})
    if body is None:
        for name in ("propagationPolicy", "orphanDependents"):
            if name in query:
                given[name] = query[name] if name == "propagationPolicy" else options.parse_bool(query, name)
        if "gracePeriodSeconds" in query:
            given["gracePeriodSeconds"] = options.parse_int(query, "gracePeriodSeconds")
    if "dryRun" in query:
        given["dryRun"] = [query["dryRun"]]
    causes = _causes(given)
    if causes:
        raise status.invalid("meta.k8s.io", "DeleteOptions", "", causes)
    before = given.get("preconditions") or {}
    return DeleteOptions(
        given.get("gracePeriodSeconds"),
        before.get("uid") or "",
        before.get("resourceVersion") or "",
        _policy(given),
        bool(given.get("dryRun")),
    )


def _causes(given: Json) -> list[Cause]:
    policy, orphan = given.get("propagationPolicy"), given.get("orphanDependents")
    field = "propagationPolicy"
    causes = []
    if policy is not None and orphan is not None:
        why = "orphanDependents and deletionPropagation cannot be both set"
        causes.append(status.field_invalid(field, policy, why))
    if policy is not None and policy not in _POLICIES:
        causes.append(status.field_not_supported(field, policy, (*_POLICIES, "nil")))
    return causes + options.dry_run_causes(list(given.get("dryRun") or []))


def _policy(given: Json) -> str:
    orphan = given.get("orphanDependents")
    if orphan is not None:
        return "Orphan" if orphan else "Background"
    return str(given.get("propagationPolicy") or "")


def delete(cluster: Cluster, resource: Resource, key: ObjectKey, opts: DeleteOptions) -> DeleteResult:
    """Delete an object, or only mark it for deletion if finalizers or a grace period hold it.

    Raises 404 if it does not exist, 409 if a precondition fails, and 403 for the namespaces default,
    kube-system and kube-public.
    """
    stored = cluster.store.get(key)
    if stored is None:
        raise status.not_found(resource.group, resource.plural, key.name)
    _check_preconditions(resource, stored, opts)
    if resource.storage == "namespaces" and key.name in _PROTECTED_NAMESPACES:
        raise status.forbidden("", "namespaces", key.name, "this namespace may not be deleted")
    document = stored.copy()
    if not _mark(cluster, resource, document, opts):
        if not opts.dry_run:
            cluster.store.remove(key)
        return DeleteResult(views.view(_final_state(cluster, resource, stored), resource), gone=True)
    if opts.dry_run or document == stored.object:
        shadow = (
            stored if document == stored.object else Record(key, stored.version, encode(document), document)
        )
        return DeleteResult(views.view(shadow, resource), gone=False)
    return DeleteResult(views.view(cluster.store.put(key, document), resource), gone=False)


def _final_state(cluster: Cluster, resource: Resource, stored: Record) -> Record:
    """Return the record that the response to a DELETE shows for an object that was removed at once.

    For a kind with graceful deletion, it has a deletionTimestamp and a grace period of zero.
    """
    if strategy.of(resource).graceful is None:
        return stored
    document = stored.copy()
    _set_deletion_timestamp(cluster, document["metadata"], 0)
    return Record(stored.key, stored.version, encode(document), document)


def _check_preconditions(resource: Resource, stored: Record, opts: DeleteOptions) -> None:
    uid, version = dig(stored.object, "metadata", "uid"), str(stored.version)
    if opts.uid and opts.uid != uid:
        why = (
            f"the UID in the precondition ({opts.uid}) does not match the UID in record ({uid}). "
            "The object might have been deleted and then recreated"
        )
    elif opts.version and opts.version != version:
        why = (
            f"the ResourceVersion in the precondition ({opts.version}) does not match the ResourceVersion "
            f"in record ({version}). The object might have been modified"
        )
    else:
        return
    raise status.conflict(resource.group, resource.kind, stored.key.name, why)


def _mark(cluster: Cluster, resource: Resource, document: Json, opts: DeleteOptions) -> bool:
    """Set the deletionTimestamp and finalizers that keep *document* in the store while it terminates.

    Returns False if no finalizer or grace period holds the object, so that it can be removed immediately.
    """
    if resource.storage == "namespaces":
        return _mark_namespace(cluster, document)
    if resource.storage == "customresourcedefinitions.apiextensions.k8s.io":
        return _mark_definition(cluster, document)
    rules = strategy.of(resource)
    meta = document["metadata"]
    finalizers = _finalizers(meta.get("finalizers") or [], opts.policy)
    if finalizers:
        meta["finalizers"] = finalizers
    else:
        meta.pop("finalizers", None)
    grace_s = _grace(rules, document, opts)
    if not finalizers and grace_s == 0:
        return False
    _set_deletion_timestamp(cluster, meta, grace_s)
    return True


def _grace(rules: strategy.Strategy, document: Json, opts: DeleteOptions) -> int:
    """Return the seconds that a deleted object gets to terminate.

    The result is 0 for a kind without graceful deletion, and for a pod that is unscheduled or has finished. A
    repeated delete can only shorten the grace period, so a period of 0 stays 0.
    """
    if rules.graceful is None:
        return 0
    own = rules.graceful(document)
    if own is None:
        return 0
    grace_s = own if opts.grace_s is None else max(0, opts.grace_s)
    if document["metadata"].get("deletionTimestamp"):
        current = document["metadata"].get("deletionGracePeriodSeconds") or 0
        grace_s = current if opts.grace_s is None else min(current, grace_s)
    return grace_s


def _set_deletion_timestamp(cluster: Cluster, meta: Json, grace_s: int) -> None:
    if meta.get("deletionTimestamp") and meta.get("deletionGracePeriodSeconds") == grace_s:
        return
    first = not meta.get("deletionTimestamp")
    when = cluster.clock() + timedelta(seconds=grace_s)
    meta["deletionTimestamp"] = when.strftime("%Y-%m-%dT%H:%M:%SZ")
    meta["deletionGracePeriodSeconds"] = grace_s
    if first and meta.get("generation"):
        meta["generation"] += 1


def _finalizers(present: list[str], policy: str) -> list[str]:
    """Return an object's finalizers with `foregroundDeletion` or `orphan` set as the *policy* asks.

    *policy* is the delete's propagation policy. Background removes both, and an empty policy changes nothing.
    """
    if not policy:
        return list(present)
    kept = [f for f in present if f not in (FOREGROUND, ORPHAN)]
    wanted = {"Foreground": [FOREGROUND], "Orphan": [ORPHAN]}.get(policy, [])
    return kept + wanted


def _mark_namespace(cluster: Cluster, document: Json) -> bool:
    meta = document["metadata"]
    if not meta.get("deletionTimestamp"):
        meta["deletionTimestamp"] = cluster.now()
        document.setdefault("status", {})["phase"] = "Terminating"
    return bool(dig(document, "spec", "finalizers") or meta.get("finalizers"))


_TERMINATING_MESSAGE = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon"
CLEANUP = "customresourcecleanup.apiextensions.k8s.io"


def _mark_definition(cluster: Cluster, document: Json) -> bool:
    """Mark a CRD as terminating, and return whether it has finalizers.

    The first call adds the cleanup finalizer, which keeps the CRD until its custom resources are deleted.
    """
    meta = document["metadata"]
    if not meta.get("deletionTimestamp"):
        meta["deletionTimestamp"] = cluster.now()
        meta["finalizers"] = [*(meta.get("finalizers") or []), CLEANUP]
        conditions = document.setdefault("status", {}).setdefault("conditions", None) or []
        conditions.append(
            {
                "type": "Terminating",
                "status": "True",
                "lastTransitionTime": cluster.now(),
                "reason": "InstanceDeletionPending",
                "message": _TERMINATING_MESSAGE,
            }
        )
        document["status"]["conditions"] = conditions
    return bool(meta.get("finalizers"))


def delete_collection(
    cluster: Cluster, resource: Resource, namespace: str, opts: DeleteOptions, chosen: ListOptions
) -> reads.ListPage:
    """Delete the objects that match the list options *chosen*, and return them as they were before."""
    page = reads.list_page(cluster, resource, namespace, chosen)
    for record in page.records:
        delete(cluster, resource, record.key, opts)
    return page
