"""Ownership labels on the Kubernetes objects that Forge creates."""

from typing import Any

from forge.plan.data_safety.ownership import ENVIRONMENT, ENVIRONMENT_ID, MANAGED, is_owned, owner_labels
from forge.plan.objects import Object
from forge.plan.values import Owner


def selector(owner: Owner) -> str:
    """Return the label selector for an environment's objects."""
    return f"{ENVIRONMENT_ID}={owner.environment_id}"


def with_owner_labels(manifest: Object, owner: Owner) -> Object:
    """Return a copy of the manifest with the ownership labels added."""
    meta: dict[str, Any] = dict(manifest.get("metadata") or {})
    meta["labels"] = {**(meta.get("labels") or {}), **owner_labels(owner)}
    return {**manifest, "metadata": meta}


def label_for_apply(manifest: Object, owner: Owner, live: Object | None) -> Object:
    """Return a copy of a manifest with the ownership labels to apply, given the *live* object or None.

    A new object, or one that this environment owns, gets this environment's labels. Any other keeps the
    ownership labels that it has, or none, so that it is never pruned.
    """
    if live is None or is_owned(live, owner):
        return with_owner_labels(manifest, owner)
    found = (live.get("metadata") or {}).get("labels") or {}
    existing = {key: found[key] for key in (MANAGED, ENVIRONMENT, ENVIRONMENT_ID) if key in found}
    meta: dict[str, Any] = dict(manifest.get("metadata") or {})
    meta["labels"] = {**(meta.get("labels") or {}), **existing}
    return {**manifest, "metadata": meta}
