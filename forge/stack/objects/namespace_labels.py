"""Combine the steps that declare one Namespace.

A script labels a Namespace with `kubectl label`, and the label outlives a manifest that holds the Namespace
too. Forge applies every step under one field manager, where the later step would remove it. So a Namespace
gets its last manifest, plus the labels and annotations of every `namespace` step so far.
"""

from collections.abc import Mapping, Sequence

from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Key, Recorded
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.inventory import identities
from forge.stack.order.flatten import keys_before
from forge.stack.step import StepType

type Declaration = tuple[StepType, Object]


def is_namespace(ref: ObjectRef) -> bool:
    return ref.identity[:2] == ("", "Namespace")


def as_declared_so_far(
    key: Key, step: StepType, manifest: Object, view: ClusterView, records: Mapping[Key, Recorded]
) -> Object:
    """Return the manifest that the step *key* applies. Only that of a Namespace may differ from its own."""
    ref = ObjectRef.of(manifest)
    if not is_namespace(ref) or not (step.ADDS_LABELS or ref.name in view.labelled_namespaces):
        return manifest
    declarations = _declarations(key, ref.name, view, records)
    return _combined(declarations if (step, manifest) in declarations else [*declarations, (step, manifest)])


def lacks_labels(key: Key, ref: ObjectRef, view: ClusterView, records: Mapping[Key, Recorded]) -> bool:
    """Whether a live Namespace lacks a label that it should have after the step *key*."""
    declarations = _declarations(key, ref.name, view, records) if ref.name in view.labelled_namespaces else []
    live = view.kube.get(*ref.address) if len(declarations) > 1 else None
    # A patch may have removed a label on purpose.
    if live is None or any(ref.identity in identities(view.patched_by(step)) for step in view.steps):
        return False
    wanted = _combined(declarations)["metadata"].get("labels") or {}
    return not wanted.keys() <= (live["metadata"].get("labels") or {}).keys()


def _declarations(
    key: Key, name: str, view: ClusterView, records: Mapping[Key, Recorded]
) -> list[Declaration]:
    found: list[Declaration] = []
    for one, resource in zip((*keys_before(key, view.steps), key), view.steps, strict=False):
        # Rendering a step may build a kustomization, so its record is asked first.
        if (
            one == key
            or one not in records
            or any(r.name == name for r in filter(is_namespace, records[one].objects))
        ):
            found += view.namespaces_of(resource).get(name, ())
    return found


def _combined(declarations: Sequence[Declaration]) -> Object:
    manifests = [one for one in declarations if not one[0].ADDS_LABELS]
    base = (manifests or declarations)[-1]
    metadata = dict(base[1]["metadata"])
    for section in ("labels", "annotations"):
        entries: Object = {}
        for one in declarations:
            if one[0].ADDS_LABELS or one is base:
                entries |= one[1]["metadata"].get(section) or {}
        if entries:
            metadata[section] = entries
    return {**base[1], "metadata": metadata}
