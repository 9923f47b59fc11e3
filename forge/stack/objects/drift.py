"""Read the live state of the objects that steps applied, with the hashes that reveal drift.

This covers objects that Forge applied and those that helm applied.
"""

import hashlib
import json
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from forge.plan.interfaces.kube import Kube
from forge.plan.objects import FIELD_MANAGER, Object, ObjectRef
from forge.stack.objects.handover import HELM_MANAGER, is_written_by
from forge.stack.objects.ignored_fields import placeholders, watched_fields
from forge.threads import parallel_map

_HELM = "helm:"
"""Prefix of `ObjectRef.fields` for an object of a Helm release."""
_FOREIGN = "helm:foreign"
"""The value of `ObjectRef.fields` for an object of a Helm release that the lab did not install.

For such an object, only its deletion counts as drift.
"""
_WORKERS = 8


def in_parallel[T, R](call: Callable[[T], R], items: Iterable[T]) -> list[R]:
    """Call a function on each item in threads, for calls that mostly wait for the API server."""
    return parallel_map(call, list(items), _WORKERS)


def observe_objects(kube: Kube, refs: Collection[ObjectRef]) -> dict[ObjectRef, ObjectRef]:
    """Map each ref whose object exists to a ref with the object's current UID and drift hash.

    A Job that deletes itself is not looked up. It maps to its own ref, and so always counts as unchanged.
    """
    exempt = {ref: ref for ref in refs if ref.is_self_deleting}
    whole = [
        ref for ref in refs if ref not in exempt and (is_helm_ref(ref) or ref.ignored or ref.placeholders)
    ]
    objects = in_parallel(lambda ref: kube.get(*ref.address), whole)
    found = {ref: _current(ref, live) for ref, live in zip(whole, objects, strict=True) if live}
    return {**kube.observe(set(refs).difference(exempt, whole)), **found, **exempt}


def is_helm_ref(ref: ObjectRef) -> bool:
    return ref.fields.startswith(_HELM)


def is_foreign_ref(ref: ObjectRef) -> bool:
    return ref.fields == _FOREIGN


def foreign_ref(live: Object) -> ObjectRef:
    """Return a reference to an object of a release that the lab upgrades, but did not install."""
    return replace(ObjectRef.of(live), uid=live["metadata"]["uid"], fields=_FOREIGN).with_ttl_of(live)


def tracked_ref(manifest: Object, live: Object, ignored: tuple[str, ...], *, by_helm: bool) -> ObjectRef:
    """Return a reference to an object that was just written, with the hash that later detects drift."""
    ref = replace(ObjectRef.of(live), ignored=ignored, placeholders=placeholders(manifest, live))
    return _current(replace(ref, fields=_HELM if by_helm else ""), live)


def _current(ref: ObjectRef, live: Object) -> ObjectRef:
    """Return *ref* with the live object's UID and a hash of which fields Forge or helm manages.

    The hash changes when another writer takes over one of those fields. For the Secret that stores a Helm
    revision, the revision's status is hashed instead, which a manual upgrade or rollback turns into
    `superseded`. An object of a release that the lab did not install gets no hash.
    """
    if is_foreign_ref(ref):
        return foreign_ref(live)
    meta = live["metadata"]
    prefix, manager = (_HELM, HELM_MANAGER) if is_helm_ref(ref) else ("", FIELD_MANAGER)
    state: object
    if prefix and live.get("type") == "helm.sh/release.v1":
        state = [(meta.get("labels") or {}).get("status")]
    elif ref.ignored or ref.placeholders:
        state = watched_fields(live, ref, manager)
    else:
        state = [e.get("fieldsV1") for e in meta.get("managedFields") or () if e.get("manager") == manager]
    digest = hashlib.sha256(json.dumps(state, sort_keys=True).encode()).hexdigest()[:16]
    entries = [entry for entry in meta.get("managedFields") or () if is_written_by(entry, manager)]
    field_sets = tuple(entry.get("fieldsV1") or {} for entry in entries)
    return replace(ref, uid=meta["uid"], fields=prefix + digest, field_sets=field_sets).with_ttl_of(live)
