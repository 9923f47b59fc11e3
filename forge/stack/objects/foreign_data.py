"""Find other people's data in a Namespace that the lab has made in an existing cluster.

Such data is a volume claim without an owner, or a Secret made with kubectl. But the lab's own commands, helm
hooks and StatefulSets make those too, without its labels. So each step notes on the Namespace which of them
appeared while it ran, and which claims its StatefulSets will make.
"""

import json
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from forge.errors import OperationFailed
from forge.plan.data_safety.ownership import annotation, is_owned
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import Driver
from forge.plan.values import Owner
from forge.stack.objects.handover import release_of
from forge.stack.objects.other_labs import lab_of_release

MADE_BY_STEPS = "dev.praxis.forge/made-by-steps"
"""The annotation of a Namespace in which the steps keep their notes."""
_CLAIM = "PersistentVolumeClaim"
_STATEFUL_SET = "StatefulSet"
_LISTED = {
    "persistentvolumeclaims": ("v1", _CLAIM),
    "secrets": ("v1", "Secret"),
    "statefulsets": ("apps/v1", _STATEFUL_SET),
}


@dataclass(slots=True)
class _Notes:
    """The UIDs of the objects that appeared during steps, and the name prefixes of StatefulSets' claims."""

    uids: set[str] = field(default_factory=set)
    claims: set[str] = field(default_factory=set)

    @classmethod
    def of(cls, namespace: Object) -> _Notes:
        try:
            saved = json.loads(annotation(namespace, MADE_BY_STEPS))
            return cls(set(map(str, saved["uids"])), set(map(str, saved["claims"])))
        except ValueError, KeyError, TypeError:
            return cls()

    def cover(self, live: Object) -> bool:
        prefix = re.sub(r"-\d+$", "", live["metadata"]["name"])
        return _uid(live) in self.uids or (live["kind"] == _CLAIM and prefix in self.claims)


def is_shared(cluster: str, context: ApplyContext) -> bool:
    return context.clusters.driver(cluster) is Driver.EXISTING


@contextmanager
def noting_new_objects(cluster: str, context: ApplyContext) -> Iterator[None]:
    """Note the objects that appear in the lab's Namespaces during the block as the lab's, even if it fails.

    If they cannot be noted, `down` merely keeps a Namespace that it could have deleted.
    """
    before = None
    if is_shared(cluster, context):
        with suppress(OperationFailed):
            kube = context.kube(cluster)
            names = _recorded_namespaces(cluster, context)
            before = {_uid(live) for name in names for live in _contents(name, kube)}
    try:
        yield
    finally:
        if before is not None:
            _note(cluster, context, before)


def note_stateful_sets(refs: Iterable[ObjectRef], cluster: str, context: ApplyContext) -> None:
    """Note the claims of the lab's StatefulSets before those among *refs* are deleted.

    The step that applied them may have noted none.
    """
    if any(ref.kind == _STATEFUL_SET for ref in refs) and is_shared(cluster, context):
        _note(cluster, context, None)


def _note(cluster: str, context: ApplyContext, before: Collection[str] | None) -> None:
    """Update the notes on the lab's Namespaces. After a step, *before* has the UIDs from its start."""
    with suppress(OperationFailed):
        kube = context.kube(cluster)
        for name in _recorded_namespaces(cluster, context):
            namespace = kube.get("v1", "Namespace", "", name)
            if namespace is None or not is_owned(namespace, context.owner):
                continue
            old = _Notes.of(namespace)
            new = _Notes(claims=set(old.claims))
            for live in _contents(name, kube):
                has_appeared = _uid(live) in old.uids or (before is not None and _uid(live) not in before)
                if has_appeared and not is_owned(live, context.owner):
                    new.uids.add(_uid(live))
                if live["kind"] == _STATEFUL_SET and (has_appeared or _is_labs(live, kube, context.owner)):
                    new.claims.update(_claim_prefixes(live))
            if new != old:
                text = json.dumps({"uids": sorted(new.uids), "claims": sorted(new.claims)})
                kube.patch("v1", "Namespace", "", name, {"metadata": {"annotations": {MADE_BY_STEPS: text}}})


def data_in(namespace: ObjectRef, kube: Kube, owner: Owner) -> tuple[list[ObjectRef], list[ObjectRef]]:
    """Return the claims and Secrets in a Namespace that are someone else's, and those that its steps made."""
    notes = _Notes.of(kube.get(*namespace.address) or {})
    foreign, own = [], []
    for live in _contents(namespace.name, kube):
        if notes.cover(live):
            own.append(ObjectRef.of(live))
        elif live["kind"] != _STATEFUL_SET and not _is_labs(live, kube, owner):
            foreign.append(ObjectRef.of(live))
    return foreign, own


def _recorded_namespaces(cluster: str, context: ApplyContext) -> set[str]:
    names: set[str] = set()
    for record in context.records().values():
        if record.key.cluster == cluster:
            names.update(ref.name for ref in record.objects if ref.identity[:2] == ("", "Namespace"))
    return names


def _contents(namespace: str, kube: Kube) -> Iterator[Object]:
    """Yield a Namespace's StatefulSets, its claims without an owner, and its Secrets made with kubectl."""
    for resource, (api_version, kind) in _LISTED.items():
        try:
            listed = kube.find(resource, namespace)
        except OperationFailed as error:
            if error.code != FORBIDDEN:
                raise
            continue
        for live in listed:
            metadata = live["metadata"]
            managers = [entry.get("manager", "") for entry in metadata.get("managedFields") or ()]
            is_by_hand = kind != "Secret" or any(manager.startswith("kubectl") for manager in managers)
            has_owner = kind != _STATEFUL_SET and metadata.get("ownerReferences")
            if is_by_hand and not has_owner and not metadata.get("deletionTimestamp"):
                yield {**live, "apiVersion": api_version, "kind": kind}


def _is_labs(live: Object, kube: Kube, owner: Owner) -> bool:
    release = release_of(live)
    return is_owned(live, owner) or (release is not None and lab_of_release(release, kube) == owner)


def _claim_prefixes(stateful_set: Object) -> list[str]:
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    return [f"{template['metadata']['name']}-{stateful_set['metadata']['name']}" for template in templates]


def _uid(live: Object) -> str:
    return str(live["metadata"]["uid"])
