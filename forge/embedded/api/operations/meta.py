"""ObjectMeta: server-managed fields and validation."""

from typing import Any

from forge.embedded.api import status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery import names
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.schema.model import Cause

_ANNOTATIONS_LIMIT = 256 * 1024
_STANDARD_FINALIZERS = {"foregroundDeletion", "orphan", "kubernetes"}

# Server-managed fields, copied from the stored object on every update.
_SYSTEM_FIELDS = (
    "uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "generation", "namespace",
    "generateName",
)  # fmt: skip


def initialize(cluster: Cluster, document: Json, namespace: str) -> None:
    """Set a new object's generated name, UID and timestamp, discarding client-supplied system fields."""
    meta = document["metadata"]
    for field in (*_SYSTEM_FIELDS[:5], "selfLink", "resourceVersion"):
        meta.pop(field, None)
    if not meta.get("name") and meta.get("generateName"):
        # The prefix is cut so that, with its five random characters, the name fits the 63 of a DNS label.
        meta["name"] = meta["generateName"][:58] + cluster.suffix()
    if namespace:
        meta["namespace"] = namespace
    else:
        meta.pop("namespace", None)
    meta["uid"] = cluster.uid()
    meta["creationTimestamp"] = cluster.now()
    drop_empty(meta)


def preserve_system_fields(new: Json, old: Json) -> None:
    """Copy server-managed metadata from *old* to *new*."""
    meta, before = new["metadata"], old["metadata"]
    for field in _SYSTEM_FIELDS:
        if field == "generateName" and field not in before:
            continue
        if field in before:
            meta[field] = before[field]
        else:
            meta.pop(field, None)
    meta.pop("selfLink", None)
    drop_empty(meta)


def drop_empty(meta: Json) -> None:
    """Drop empty metadata fields, as kube-apiserver does."""
    for field in [f for f, value in meta.items() if value in (None, "", {}, [])]:
        del meta[field]


def validate(meta: Json, kind: str, group: str) -> list[Cause]:
    """Validate an object's metadata."""
    rule = names.rule_for(kind, group)
    found = _name_causes(meta, rule)
    found += _label_causes(meta.get("labels") or {})
    found += _annotation_causes(meta.get("annotations") or {})
    found += _owner_causes(meta.get("ownerReferences") or [])
    found += _finalizer_causes(meta.get("finalizers") or [], core=not group)
    return found


def _name_causes(meta: Json, rule: names.NameValidator) -> list[Cause]:
    name, prefix = meta.get("name", ""), meta.get("generateName", "")
    found: list[Cause] = []
    if prefix:
        found += [
            status.field_invalid("metadata.generateName", prefix, w)
            for w in rule(names.mask_trailing_dash(prefix))
        ]
    if not name:
        return [*found, status.field_required("metadata.name", "name or generateName is required")]
    return found + [status.field_invalid("metadata.name", name, w) for w in rule(name)]


def _label_causes(labels: Json) -> list[Cause]:
    found = []
    for key, value in labels.items():
        found += [status.field_invalid("metadata.labels", key, w) for w in names.qualified_name(key)]
        found += [status.field_invalid("metadata.labels", value, w) for w in names.label_value(value)]
    return found


def _annotation_causes(annotations: Json) -> list[Cause]:
    found = []
    for key in annotations:
        found += [
            status.field_invalid("metadata.annotations", key, w) for w in names.qualified_name(key.lower())
        ]
    size = sum(len(k.encode()) + len(v.encode()) for k, v in annotations.items())
    if size > _ANNOTATIONS_LIMIT:
        found.append(status.field_too_long("metadata.annotations", _ANNOTATIONS_LIMIT))
    return found


def _owner_causes(owners: list[Json]) -> list[Cause]:
    found = []
    for owner in owners:
        for field, message in (("apiVersion", "version"), ("kind", "kind"), ("name", "name"), ("uid", "uid")):
            if not owner.get(field):
                location = f"metadata.ownerReferences.{field}"
                found.append(status.field_invalid(location, "", f"{message} must not be empty"))
    controllers = [o for o in owners if o.get("controller")]
    if len(controllers) > 1:
        found.append(_two_controllers(owners, controllers))
    return found


def _two_controllers(owners: list[Json], controllers: list[Json]) -> Cause:
    pair = " and ".join(f"{o.get('kind', '')}/{o.get('name', '')}" for o in controllers[:2])
    message = f'Only one reference can have Controller set to true. Found "true" in references for {pair}'
    rendered = ", ".join(_go_owner(o) for o in owners)
    text = f"Invalid value: []v1.OwnerReference{{{rendered}}}: {message}"
    return Cause("metadata.ownerReferences", "FieldValueInvalid", text)


def _go_owner(owner: Json) -> str:
    """Format an OwnerReference like Go's `%#v`."""

    def pointer(value: Any) -> str:
        return "(*bool)(nil)" if value is None else "(*bool)(0xc000000000)"

    parts = [
        f"APIVersion:{status.quote(owner.get('apiVersion', ''))}",
        f"Kind:{status.quote(owner.get('kind', ''))}",
        f"Name:{status.quote(owner.get('name', ''))}",
        f"UID:{status.quote(owner.get('uid', ''))}",
        f"Controller:{pointer(owner.get('controller'))}",
        f"BlockOwnerDeletion:{pointer(owner.get('blockOwnerDeletion'))}",
    ]
    return f"v1.OwnerReference{{{', '.join(parts)}}}"


def _finalizer_causes(finalizers: list[str], *, core: bool) -> list[Cause]:
    """Return the errors in finalizer names.

    For a kind in the *core* API group, a name without a domain prefix must be a standard one, such as
    `orphan`.
    """
    found = []
    for name in finalizers:
        error = names.qualified_name(name)
        found += [status.field_invalid("metadata.finalizers", name, w) for w in error]
        if core and not error and "/" not in name and name not in _STANDARD_FINALIZERS:
            why = "name is neither a standard finalizer name nor is it fully qualified"
            found.append(status.field_invalid("metadata.finalizers", name, why))
    return found


def validate_update(new: Json, old: Json) -> list[Cause]:
    """Return an error if an update adds finalizers to an object that is being deleted."""
    before, after = old.get("finalizers") or [], new.get("finalizers") or []
    added = sorted(set(after) - set(before))
    if old.get("deletionTimestamp") and added:
        rendered = status.format_value(added)
        why = (
            f"no new finalizers can be added if the object is being deleted, found new finalizers {rendered}"
        )
        return [status.field_forbidden("metadata.finalizers", why)]
    return []
