"""Garbage collection by owner reference, with Kubernetes' three propagation policies.

Background: delete the owner, then dependents that have no owner left.
Foreground: keep the owner until its blocking dependents are deleted.
Orphan: remove the references from the dependents, then delete the owner.

References match by UID, so a recreated owner does not inherit the old one's dependents.
"""

from dataclasses import dataclass, field
from typing import Any

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.local import LocalClient
from forge.embedded.api.machinery.values import Event, Json, ObjectKey, Record, dig
from forge.embedded.api.operations import deletes
from forge.embedded.api.operations.deletes import FOREGROUND, ORPHAN, DeleteOptions
from forge.embedded.api.resources import Resource
from forge.embedded.api.status import ApiError

# Debounce bursts of events, such as a namespace deletion or a rollout.
_DEBOUNCE_S = 0.3
# A missing owner may be about to be created, so wait this long before collecting its dependents.
_MISSING_OWNER_GRACE_S = 2.0


@dataclass(slots=True)
class GarbageCollector:
    """Delete objects whose owners are gone, and finalize owners that wait for dependents."""

    cluster: Cluster
    name: str = "garbage-collector"
    debounce_s: float = _DEBOUNCE_S
    _missing: dict[tuple[ObjectKey, str], float] = field(default_factory=dict)

    def wants(self, event: Event) -> bool:
        if event.type == "DELETED":
            return True
        meta = event.record.object["metadata"]
        return bool(meta.get("ownerReferences")) or bool(
            meta.get("deletionTimestamp") and meta.get("finalizers")
        )

    def step(self) -> float | None:
        graph = _OwnerGraph(self.cluster)
        for record in graph.waiting:
            self._finalize_owner(graph, record)
        soonest = [self._collect(graph, record) for record in graph.owned]
        self._missing = {k: at for k, at in self._missing.items() if self.cluster.store.get(k[0]) is not None}
        waits = [wait for wait in soonest if wait is not None]
        return min(waits) if waits else None

    def _finalize_owner(self, graph: _OwnerGraph, record: Record) -> None:
        """Handle the `orphan` or `foregroundDeletion` finalizer of an owner that is being deleted.

        For `orphan`, the dependents lose their references to the owner, and the finalizer is removed.
        `foregroundDeletion` is removed once no dependent blocks it. Deleting those dependents is left to
        `_collect`, because they may have other owners.
        """
        finalizers = record.object["metadata"].get("finalizers") or []
        dependents = graph.dependents(record)
        if ORPHAN in finalizers:
            for dependent in dependents:
                self._orphan(graph, dependent, record)
            self._release(graph, record, ORPHAN)
        elif FOREGROUND in finalizers:
            blocking = [d for d in dependents if _blocks(d.object, _uid(record.object))]
            if not blocking:
                self._release(graph, record, FOREGROUND)

    def _collect(self, graph: _OwnerGraph, record: Record) -> float | None:
        """Delete a dependent whose owners are all gone or waiting for its deletion.

        A dependent that still has a live owner only loses its references to the others. One with an owner of
        a kind that is not served is kept too. Returns the seconds to wait if a missing owner may yet be
        created, and otherwise None.
        """
        if dig(record.object, "metadata", "deletionTimestamp"):
            return None
        references = record.object["metadata"].get("ownerReferences") or []
        states = [graph.state(record, reference) for reference in references]
        # An owner of a kind that is not served, for example because its CRD is not installed yet, cannot be
        # shown to be gone. Its dependents are kept.
        if any(state in ("present", "unknown") for state in states):
            self._drop_dangling(graph, record, references, states)
            return None
        if "waiting" in states:
            self._delete(graph, record, "Foreground")
            return None
        wait = self._remaining_grace(record)
        if wait > 0:
            return wait
        self._delete(graph, record, "Background")
        return None

    def _remaining_grace(self, record: Record) -> float:
        """Return the seconds left before an object whose owners are all missing may be deleted.

        The wait starts at the first call for that object. The result is 0 or less once the wait is over, and
        0 if the deletion of an owner was observed.
        """
        now = self.cluster.clock().timestamp()
        uid = _uid(record.object)
        since = self._missing.setdefault((record.key, uid), now)
        return 0.0 if self.cluster.owner_was_deleted(record.object) else since + _MISSING_OWNER_GRACE_S - now

    def _drop_dangling(
        self, graph: _OwnerGraph, record: Record, references: list[Json], states: list[str]
    ) -> None:
        """Remove an object's references to owners that are gone or in foreground deletion.

        Does nothing unless the object still has a live owner.
        """
        kept = [r for r, state in zip(references, states, strict=True) if state not in ("absent", "waiting")]
        if "present" in states and kept != references:
            self._patch(graph, record, {"ownerReferences": kept})

    def _orphan(self, graph: _OwnerGraph, dependent: Record, owner: Record) -> None:
        uid = _uid(owner.object)
        kept = [r for r in dependent.object["metadata"]["ownerReferences"] if r.get("uid") != uid]
        self._patch(graph, dependent, {"ownerReferences": kept or None})

    def _release(self, graph: _OwnerGraph, record: Record, finalizer: str) -> None:
        current = self.cluster.store.get(record.key)
        if current is not None:
            left = [f for f in current.object["metadata"].get("finalizers") or [] if f != finalizer]
            self._patch(graph, current, {"finalizers": left or None})

    def _patch(self, graph: _OwnerGraph, record: Record, metadata: Json) -> None:
        resource = graph.resource(record.key)
        if resource is not None and self.cluster.store.get(record.key) is not None:
            client = LocalClient(self.cluster, "kube-controller-manager")
            client.patch(resource, record.key.name, {"metadata": metadata}, record.key.namespace)

    def _delete(self, graph: _OwnerGraph, record: Record, policy: str) -> None:
        resource = graph.resource(record.key)
        current = self.cluster.store.get(record.key)
        if resource is None or current is None or dig(current.object, "metadata", "deletionTimestamp"):
            return
        try:
            uid = _uid(record.object)
            deletes.delete(self.cluster, resource, record.key, DeleteOptions(uid=uid, policy=policy))
        except ApiError:
            # The object changed meanwhile, and that event triggers another pass.
            return


class _OwnerGraph:
    """A snapshot of all objects by UID and their owner relationships."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._by_uid: dict[str, Record] = {}
        self._dependents: dict[str, list[Record]] = {}
        self.owned: list[Record] = []
        self.waiting: list[Record] = []
        for storage in cluster.store.resources():
            for record in cluster.store.records(storage):
                self._add(record)

    def _add(self, record: Record) -> None:
        meta = record.object["metadata"]
        self._by_uid[meta.get("uid", "")] = record
        for reference in meta.get("ownerReferences") or []:
            self._dependents.setdefault(reference.get("uid", ""), []).append(record)
        if meta.get("ownerReferences"):
            self.owned.append(record)
        if meta.get("deletionTimestamp") and {FOREGROUND, ORPHAN} & set(meta.get("finalizers") or []):
            self.waiting.append(record)

    def dependents(self, owner: Record) -> list[Record]:
        return self._dependents.get(_uid(owner.object), [])

    def resource(self, key: ObjectKey) -> Resource | None:
        return self._cluster.registry.stored(key.resource)

    def state(self, record: Record, reference: Json) -> str:
        """Classify an owner as present, waiting (for dependents), absent or unknown (kind not served)."""
        owner = self._by_uid.get(reference.get("uid", ""))
        # Kubernetes does not allow owner references across namespaces, and treats such an owner as absent.
        if owner is not None and owner.key.namespace in ("", record.key.namespace):
            meta = owner.object["metadata"]
            waits = meta.get("deletionTimestamp") and FOREGROUND in (meta.get("finalizers") or [])
            return "waiting" if waits else "present"
        kind = self._cluster.registry.by_kind(reference.get("apiVersion", ""), reference.get("kind", ""))
        return "absent" if kind is not None else "unknown"


def _uid(document: Json) -> str:
    return str(document["metadata"].get("uid", ""))


def _blocks(document: Json, owner: str) -> bool:
    references: list[Any] = document["metadata"].get("ownerReferences") or []
    return any(r.get("uid") == owner and r.get("blockOwnerDeletion") for r in references)
