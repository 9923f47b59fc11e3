"""Merge patches that move an object between Forge and a Helm release without recreating it.

The new owner also inherits the old one's managed fields, so its next apply drops those that it does not set.
"""

from collections.abc import Mapping
from functools import reduce

from forge.plan.data_safety.ownership import APPLIED_BY, annotation, owner_labels
from forge.plan.objects import FIELD_MANAGER, HelmRelease, Object
from forge.plan.values import Owner

HELM_MANAGER = "helm"
_NAME = "meta.helm.sh/release-name"
_NAMESPACE = "meta.helm.sh/release-namespace"
_MANAGED_BY = "app.kubernetes.io/managed-by"


def release_of(live: Object) -> HelmRelease | None:
    name = annotation(live, _NAME)
    return HelmRelease(annotation(live, _NAMESPACE), name) if name else None


def has_forge_fields(live: Object) -> bool:
    return any(map(_is_forge_apply, live["metadata"].get("managedFields") or ()))


def is_written_by(entry: Object, manager: str) -> bool:
    """Whether a `managedFields` entry belongs to the field manager *manager*.

    For Forge's own manager only server-side applies count, and not patches.
    """
    return _is_forge_apply(entry) if manager == FIELD_MANAGER else entry.get("manager") == manager


def with_metadata(manifest: Object, marks: Mapping[str, Mapping[str, str]]) -> Object:
    """Return a copy of *manifest* with the labels and annotations in *marks* added to its metadata."""
    meta = manifest["metadata"]
    merged = {section: {**(meta.get(section) or {}), **entries} for section, entries in marks.items()}
    return {**manifest, "metadata": {**meta, **merged}}


def helm_marks(release: HelmRelease) -> dict[str, dict[str, str]]:
    """The metadata by which helm recognizes an object of the release."""
    return {
        "labels": {_MANAGED_BY: "Helm"},
        "annotations": {_NAME: release.name, _NAMESPACE: release.namespace},
    }


def to_helm(live: Object, release: HelmRelease) -> Object:
    """Return the merge patch that makes a Helm release the owner of a live object.

    Forge's labels stay, in case helm never adopts the object.
    """
    return {"metadata": {**helm_marks(release), **_managed_by(live, HELM_MANAGER)}}


def without_forge_marks(owner: Owner) -> Object:
    return {"metadata": {"labels": dict.fromkeys(owner_labels(owner)), "annotations": {APPLIED_BY: None}}}


def to_forge(live: Object, owner: Owner, key: str) -> Object:
    """Return the merge patch that moves a live object from its Helm release to the step *key*."""
    labels = {**owner_labels(owner), _MANAGED_BY: None}
    annotations = {APPLIED_BY: key, _NAME: None, _NAMESPACE: None}
    return {"metadata": {"labels": labels, "annotations": annotations, **_managed_by(live, FIELD_MANAGER)}}


def with_manager(live: Object, manager: str) -> Object:
    """Return a copy of the object in which *manager* owns all of Forge's and helm's fields."""
    return {**live, "metadata": {**live["metadata"], **_managed_by(live, manager)}}


def _managed_by(live: Object, manager: str) -> Object:
    entries = live["metadata"].get("managedFields") or ()
    moved = [e for e in entries if _is_forge_apply(e) or e.get("manager") == HELM_MANAGER]
    if not moved:
        return {}
    fields = reduce(_union, (entry.get("fieldsV1") or {} for entry in moved))
    merged = {**moved[0], "manager": manager, "operation": "Apply", "fieldsV1": fields}
    return {"managedFields": [merged, *(entry for entry in entries if entry not in moved)]}


def _is_forge_apply(entry: Object) -> bool:
    return (entry.get("manager"), entry.get("operation")) == (FIELD_MANAGER, "Apply")


def _union(left: Object, right: Object) -> Object:
    return {key: _union(left.get(key, {}), right.get(key, {})) for key in left | right}
