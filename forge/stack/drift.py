"""Observe the objects that steps recorded, whether Forge or helm applied them."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object, ObjectRef

PENDING = "an earlier run left it unfinished"
"""Why a step whose record is `pending` runs again."""
_HELM = "helm:"
"""Prefix of `ObjectRef.fields` for an object of a Helm release."""
_WORKERS = 8


def observe_objects(kube: Kube, refs: Collection[ObjectRef]) -> dict[ObjectRef, ObjectRef]:
    """Map each ref whose object exists to its current state. Self-deleting Jobs count as unchanged."""
    exempt = {ref: ref for ref in refs if ref.is_self_deleting}
    charted = [ref for ref in refs if is_helm_ref(ref)]
    with ThreadPoolExecutor(_WORKERS) as pool:
        objects = pool.map(lambda ref: kube.get(*ref.address), charted)
        found = {ref: helm_ref(live) for ref, live in zip(charted, objects, strict=True) if live}
    return {**kube.observe(set(refs).difference(exempt, charted)), **found, **exempt}


def is_helm_ref(ref: ObjectRef) -> bool:
    return ref.fields.startswith(_HELM)


def helm_ref(live: Object) -> ObjectRef:
    """Refer to a release's object by the set of fields that helm manages, which another writer shrinks.

    The release's own Secret also counts its status, which a manual upgrade or rollback makes `superseded`.
    """
    meta = live["metadata"]
    state = [
        entry.get("fieldsV1") for entry in meta.get("managedFields") or () if entry.get("manager") == "helm"
    ]
    if live.get("type") == "helm.sh/release.v1":
        state = [(meta.get("labels") or {}).get("status")]
    digest = hashlib.sha256(json.dumps(state, sort_keys=True).encode()).hexdigest()[:16]
    return replace(ObjectRef.of(live), uid=meta["uid"], fields=_HELM + digest).with_ttl_of(live)
