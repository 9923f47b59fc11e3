"""The create and update path that every write takes.

The order is kube-apiserver's: update managedFields, run the strategy, validate, then compare with the stored
object. A no-op write keeps its resourceVersion and emits no event.
"""

from collections.abc import Callable

from forge.embedded.api import status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery import depth
from forge.embedded.api.machinery.values import Json, ObjectKey, Record, dig, encode
from forge.embedded.api.operations import documents, meta, options, strategy, views
from forge.embedded.api.operations.options import WriteOptions
from forge.embedded.api.operations.strategy import Strategy
from forge.embedded.api.resources import Resource
from forge.embedded.api.schema.model import Cause

Change = Callable[[Json], Json]


def create(
    cluster: Cluster,
    resource: Resource,
    namespace: str,
    document: Json,
    opts: WriteOptions,
    *,
    tracked: bool = False,
) -> Record:
    """Validate and store a new object. The caller must not use *document* afterwards. Raises ApiError.

    *tracked* means that an apply has already computed its managedFields.
    """
    _check_depth(document)
    rules = strategy.of(resource)
    if options.parse_version(document["metadata"].get("resourceVersion")) > 0:
        raise status.internal("resourceVersion should not be set on objects to be created")
    admit(cluster, resource, namespace, document)
    meta.initialize(cluster, document, namespace)
    if not tracked:
        documents.update_managed_fields(cluster, resource, None, document, opts)
    strategy.split_status(rules, document, None, "")
    if rules.generation:
        document["metadata"]["generation"] = 1
    rules.create(cluster, document)
    _validate(resource, rules, document)
    key = ObjectKey(resource.storage, namespace, document["metadata"]["name"])
    _check_not_exists(cluster, resource, key)
    document = views.stored_form(document, resource)
    if opts.dry_run:
        document["metadata"].pop("resourceVersion", None)
        return views.view(Record(key, 0, encode(document), document), resource)
    return views.view(cluster.store.put(key, document), resource)


def _check_depth(document: Json) -> None:
    """Raise 400 if an object is nested too deeply. A shallow patch can produce a deep object."""
    if depth.is_exceeded(document):
        raise status.bad_request(depth.MESSAGE)


def _validate(resource: Resource, rules: Strategy, document: Json) -> None:
    causes = meta.validate(document["metadata"], resource.kind, resource.group)
    causes += rules.validate(document)
    if causes:
        name = document["metadata"].get("name", "")
        # Errors for Events name the core group, whichever group was used.
        group = resource.group if resource.storage_group is None else resource.storage_group
        raise status.invalid(group, resource.kind, name, causes)


def _check_not_exists(cluster: Cluster, resource: Resource, key: ObjectKey) -> None:
    found = cluster.store.get(key)
    if found is not None:
        terminating = bool(dig(found.object, "metadata", "deletionTimestamp"))
        raise status.already_exists(resource.group, resource.plural, key.name, terminating=terminating)


def admit(cluster: Cluster, resource: Resource, namespace: str, document: Json) -> None:
    """Raise 404 if a new object's namespace does not exist, or 403 if it is terminating."""
    if not resource.namespaced:
        return
    found = cluster.store.get(ObjectKey("namespaces", "", namespace))
    if found is None:
        raise status.not_found("", "namespaces", namespace)
    if dig(found.object, "metadata", "deletionTimestamp"):
        name = document["metadata"].get("name", "")
        why = f"unable to create new content in namespace {namespace} because it is being terminated"
        error = status.forbidden(resource.group, resource.plural, name, why)
        cause = {"reason": "NamespaceTerminating", "message": f"namespace {namespace} is being terminated"}
        error.details = {**(error.details or {}), "causes": [cause | {"field": "metadata.namespace"}]}
        raise error


def update(
    cluster: Cluster,
    resource: Resource,
    key: ObjectKey,
    change: Change,
    opts: WriteOptions,
    *,
    subresource: str = "",
    tracked: bool = False,
) -> Record:
    """Update a stored object: pass a copy to *change*, then validate and store the result. Raises ApiError.

    Removing the last finalizer of a terminating object deletes it.
    """
    stored = cluster.store.get(key)
    if stored is None:
        raise status.not_found(resource.group, resource.plural, key.name)
    seen = views.view(stored, resource)
    new = change(seen.copy())
    return replace(cluster, resource, stored, new, opts, subresource=subresource, tracked=tracked)


def replace(
    cluster: Cluster,
    resource: Resource,
    stored: Record,
    new: Json,
    opts: WriteOptions,
    *,
    subresource: str = "",
    tracked: bool = False,
) -> Record:
    """Validate *new* and store it in place of *stored*. The caller must not use *new* afterwards.

    Removing the last finalizer of a terminating object deletes it. *tracked* means that an apply has already
    computed the managedFields. Raises ApiError.
    """
    _check_depth(new)
    rules = strategy.of(resource)
    seen = views.view(stored, resource)
    old = seen.object
    _check_version(resource, rules, stored, new)
    immutable_causes = _immutable(new, old)
    meta.preserve_system_fields(new, old)
    if not tracked:
        documents.update_managed_fields(cluster, resource, old, new, opts, subresource)
    if subresource == "status":
        _only_status(resource, new, old)
    strategy.split_status(rules, new, old, subresource)
    if subresource not in ("status", "finalize"):
        rules.update(cluster, new, old)
    if subresource != "status" and strategy.bumps_generation(rules, new, old):
        new["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1
    _validate_update(resource, rules, new, old, immutable_causes, subresource)
    return _commit(cluster, resource, stored, new, opts)


def _check_version(resource: Resource, rules: Strategy, stored: Record, new: Json) -> None:
    given = new["metadata"].get("resourceVersion", "")
    if given and not given.isdigit():
        raise status.internal(f"strconv.ParseUint: parsing {status.quote(given)}: invalid syntax")
    if not given or given == "0":
        if rules.unconditional:
            return
        cause = Cause(
            "metadata.resourceVersion",
            "FieldValueInvalid",
            "Invalid value: 0x0: must be specified for an update",
        )
        raise status.invalid(resource.group, resource.plural, stored.key.name, [cause])
    if int(given) != stored.version:
        raise status.conflict(resource.group, resource.plural, stored.key.name, status.STALE)


_IMMUTABLE = ("uid", "deletionTimestamp", "deletionGracePeriodSeconds")


def _immutable(new: Json, old: Json) -> list[Cause]:
    """Return an error for each immutable metadata field, such as `uid`, that *new* sets to another value."""
    after, before = new["metadata"], old["metadata"]
    changed = [f for f in _IMMUTABLE if after.get(f) not in (None, "") and after[f] != before.get(f)]
    return [
        Cause(
            f"metadata.{field}",
            "FieldValueInvalid",
            f"Invalid value: {_go_time(after[field])}: field is immutable",
        )
        for field in changed
    ]


def _go_time(value: object) -> str:
    text = str(value)
    if len(text) == 20 and text[10] == "T" and text.endswith("Z"):
        return f"{text[:10]} {text[11:19]} +0000 UTC"
    return status.format_value(value)


def _only_status(resource: Resource, new: Json, old: Json) -> None:
    """Discard metadata changes other than managedFields in a custom resource's status update."""
    if resource.custom is not None:
        fields = new["metadata"].get("managedFields")
        new["metadata"] = dict(old["metadata"])
        if fields is not None:
            new["metadata"]["managedFields"] = fields


def _validate_update(
    resource: Resource,
    rules: Strategy,
    new: Json,
    old: Json,
    immutable_causes: list[Cause],
    subresource: str,
) -> None:
    changed = immutable_causes + meta.validate_update(new["metadata"], old["metadata"])
    # kube-apiserver validates custom resource metadata twice and reports each error twice.
    causes = changed * (2 if resource.custom is not None else 1)
    causes += meta.validate(new["metadata"], resource.kind, resource.group)
    validator = rules.validate_status if subresource == "status" else rules.validate_update
    causes += validator(new, old)
    if causes:
        name = new["metadata"].get("name", "")
        raise status.invalid(resource.group, resource.kind, name, causes)


def _commit(cluster: Cluster, resource: Resource, stored: Record, new: Json, opts: WriteOptions) -> Record:
    new["metadata"]["resourceVersion"] = str(stored.version)
    document = views.stored_form(new, resource)
    # Controllers often write back an unchanged object. A new resourceVersion would trigger their own watch,
    # and they would reconcile forever.
    if same(document, stored.object):
        return views.view(stored, resource)
    key = stored.key
    released = _is_finalized(document)
    if opts.dry_run or released:
        shadow = Record(key, stored.version, encode(document), document)
        if released and not opts.dry_run:
            cluster.store.remove(key)
        return views.view(shadow, resource)
    return views.view(cluster.store.put(key, document), resource)


def _is_finalized(document: Json) -> bool:
    """Return whether an object is being deleted and has no finalizers or grace period left."""
    meta_ = document["metadata"]
    if not meta_.get("deletionTimestamp") or meta_.get("finalizers"):
        return False
    if document.get("kind") == "Namespace" and document.get("apiVersion") == "v1":
        return not dig(document, "spec", "finalizers")
    return not meta_.get("deletionGracePeriodSeconds")


def same(new: Json, old: Json) -> bool:
    """Return whether two objects are equal apart from the timestamps in their managedFields."""
    if new == old:
        return True
    after, before = new["metadata"], old["metadata"]
    if any(new.get(k) != old.get(k) for k in (set(new) | set(old)) - {"metadata"}):
        return False
    if any(after.get(k) != before.get(k) for k in (set(after) | set(before)) - {"managedFields"}):
        return False
    return _without_times(after.get("managedFields")) == _without_times(before.get("managedFields"))


def _without_times(fields: object) -> list[Json]:
    entries = fields if isinstance(fields, list) else []
    return [{k: v for k, v in entry.items() if k != "time"} for entry in entries]
