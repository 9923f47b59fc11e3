"""The CRD controller: accept names, set conditions and register the served versions.

The first CRD to claim a name keeps it. Deleting a CRD deletes its custom resources first.
"""

from collections.abc import Container
from dataclasses import dataclass

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Event, Json, ObjectKey, dig
from forge.embedded.api.operations import custom_resources, deletes, writes
from forge.embedded.api.operations.deletes import CLEANUP, DeleteOptions
from forge.embedded.api.operations.options import WriteOptions
from forge.embedded.api.resources import BUILTIN

STORAGE = "customresourcedefinitions.apiextensions.k8s.io"
DEFINITIONS = next(r for r in BUILTIN if r.plural == "customresourcedefinitions")
_MANAGER = WriteOptions(manager="kube-apiserver", manager_given=True)


@dataclass(slots=True)
class CrdController:
    """Reconcile CRD conditions, accepted names and the resource registry."""

    cluster: Cluster
    name: str = "crd-establisher"
    debounce_s: float = 0.0
    # CRDs found on the first pass were served before a restart, so they keep their watch history.
    _resuming: bool = True

    def wants(self, event: Event) -> bool:
        key = event.record.key
        return key.resource == STORAGE or (event.type == "DELETED" and self._terminating(key.resource))

    def _terminating(self, storage: str) -> bool:
        found = self.cluster.store.get(ObjectKey(STORAGE, "", storage))
        return found is not None and bool(dig(found.object, "metadata", "deletionTimestamp"))

    def step(self) -> float | None:
        records = self.cluster.store.records(STORAGE)
        # When two CRDs claim the same name, the older one must be reconciled first to get it.
        records.sort(key=lambda r: (dig(r.object, "metadata", "creationTimestamp") or "", r.key.name))
        for record in records:
            self._reconcile(record.key)
        for record in self.cluster.store.records(STORAGE):
            self._register(record.object)
        self._resuming = False
        present = {r.key.name for r in self.cluster.store.records(STORAGE)}
        for name in {r.custom.definition for r in self.cluster.registry if r.custom} - present:
            self._unregister(name)
        return None

    def _unregister(self, name: str) -> None:
        self.cluster.registry.put_custom(name, ())
        self.cluster.first_served.pop(name, None)
        self.cluster.definition_marks.pop(name, None)
        self.cluster.hub.close(name)

    def _reconcile(self, key: ObjectKey) -> None:
        """Update a CRD's accepted names and conditions, or finalize the CRD if it is being deleted."""
        # kube-apiserver sets NamesAccepted in one status write and Established in the next, so a new CRD
        # takes two passes.
        for _ in ("names", "established"):
            found = self.cluster.store.get(key)
            if found is None:
                return
            document = found.object
            if dig(document, "metadata", "deletionTimestamp"):
                self._delete_objects(document)
                return
            others = [r.object for r in self.cluster.store.records(STORAGE) if r.key != key]
            self._write_status(key, self._status(document, name_conflicts(document, others)))

    def _write_status(self, key: ObjectKey, wanted: Json) -> None:
        writes.update(
            self.cluster, DEFINITIONS, key, lambda o: o | {"status": wanted}, _MANAGER, subresource="status"
        )

    def _status(self, document: Json, conflicts: dict[str, tuple[str, str]]) -> Json:
        before = document.get("status") or {}
        accepted = ("NamesAccepted", "True", "NoConflicts", "no conflicts found")
        for reason, message in conflicts.values():
            accepted = ("NamesAccepted", "False", reason, message)
        names = _accepted_names(document["spec"]["names"], conflicts, before)
        established = ("Established", *_established_condition(before, refused=bool(conflicts)))
        conditions = [self._build_condition(before, *accepted), self._build_condition(before, *established)]
        kinds = {"NamesAccepted", "Established"}
        conditions += [c for c in before.get("conditions") or [] if c["type"] not in kinds]
        stored = list(before.get("storedVersions") or [])
        return {"conditions": conditions, "acceptedNames": names, "storedVersions": stored}

    def _build_condition(self, before: Json, kind: str, value: str, reason: str, message: str) -> Json:
        old = next((c for c in before.get("conditions") or [] if c["type"] == kind), None)
        same = old is not None and old["status"] == value
        when = old["lastTransitionTime"] if same and old else self.cluster.now()
        return {
            "type": kind,
            "status": value,
            "lastTransitionTime": when,
            "reason": reason,
            "message": message,
        }

    def _register(self, document: Json) -> None:
        """Start serving the versions of an established CRD, or update them if the CRD has changed.

        If a version stops being served, the open watches on the CRD's objects are closed.
        """
        name = document["metadata"]["name"]
        if _condition(document.get("status") or {}, "Established") != "True":
            return
        served = self.cluster.registry.custom(name)
        mark = (
            document["spec"],
            dig(document, "metadata", "deletionTimestamp"),
            dig(document, "status", "acceptedNames"),
        )
        if served and self.cluster.definition_marks.get(name) == mark:
            return
        gone = {r.version for r in served} - {
            v["name"] for v in document["spec"]["versions"] if v.get("served")
        }
        self.cluster.registry.put_custom(name, custom_resources.resources_of(document))
        if not self._resuming:
            self.cluster.first_served.setdefault(name, self.cluster.store.version)
        self.cluster.definition_marks[name] = mark
        if gone:
            self.cluster.hub.close(name)

    def _delete_objects(self, document: Json) -> None:
        """Delete a terminating CRD's custom resources, and finalize the CRD once none are left."""
        name = document["metadata"]["name"]
        self._register(document)
        resource = self.cluster.registry.stored(name)
        if resource is not None:
            for record in self.cluster.store.records(name):
                deletes.delete(self.cluster, resource, record.key, DeleteOptions())
        if self.cluster.store.records(name):
            self._mark_deleting(ObjectKey(STORAGE, "", name))
        else:
            self._remove_finalizer(name)

    def _mark_deleting(self, key: ObjectKey) -> None:
        found = self.cluster.store.get(key)
        if found is None:
            return
        wanted = found.copy()["status"]
        for condition in wanted["conditions"]:
            if condition["type"] == "Terminating":
                condition["reason"] = "InstanceDeletionInProgress"
                condition["message"] = "CustomResource deletion is in progress"
        self._write_status(key, wanted)

    def _remove_finalizer(self, name: str) -> None:
        """Remove the cleanup finalizer, and the CRD too if no other finalizer remains."""
        key = ObjectKey(STORAGE, "", name)
        found = self.cluster.store.get(key)
        if found is None:
            return
        kept = found.copy()
        left = [f for f in kept["metadata"].get("finalizers") or [] if f != CLEANUP]
        if not left:
            self._unregister(name)
            self.cluster.store.remove(key)
        elif left != kept["metadata"]["finalizers"]:
            kept["metadata"]["finalizers"] = left
            self.cluster.store.put(key, kept)


def _established_condition(before: Json, *, refused: bool) -> tuple[str, str, str]:
    """Return the Established condition's status, reason and message. Once true, it stays true."""
    message = "the initial names have been accepted"
    if _condition(before, "Established") == "True":
        return "True", "InitialNamesAccepted", message
    if refused:
        return "False", "NotAccepted", "not all names are accepted"
    if _condition(before, "NamesAccepted") != "True":
        return "False", "Installing", message
    return "True", "InitialNamesAccepted", message


def _condition(status_: Json, kind: str) -> str:
    return next((c["status"] for c in status_.get("conditions") or [] if c["type"] == kind), "")


def name_conflicts(document: Json, others: list[Json]) -> dict[str, tuple[str, str]]:
    """Map each name field that conflicts with another CRD in the group to a reason and message."""
    names, group = document["spec"]["names"], document["spec"]["group"]
    taken, kinds = _names_in_use(group, others)
    checks = [
        ("plural", [names["plural"]], taken, "PluralConflict"),
        ("singular", [names.get("singular", "")], taken, "SingularConflict"),
        ("shortNames", names.get("shortNames") or [], taken, "ShortNamesConflict"),
        ("kind", [names["kind"]], kinds, "KindConflict"),
        ("listKind", [names.get("listKind", "")], kinds, "ListKindConflict"),
    ]
    found = {}
    for name, values, used, reason in checks:
        clash = next((v for v in values if v and v in used), None)
        if clash is not None:
            found[name] = (reason, f'"{clash}" is already in use')
    return found


def _accepted_names(wanted: Json, refused: Container[str], before: Json) -> Json:
    """Compute a CRD's `status.acceptedNames` from the *wanted* names in its spec.

    *refused* holds the name fields that conflict with another CRD. They keep their value from the previous
    status *before*.
    """
    old = before.get("acceptedNames") or {}
    accepted = {name: value for name, value in wanted.items() if value and name not in refused}
    kept = {name: value for name, value in old.items() if value and name in refused}
    return {"plural": "", "kind": ""} | accepted | kept


def _names_in_use(group: str, others: list[Json]) -> tuple[set[str], set[str]]:
    """Return the resource names and kinds already in use in *group*."""
    names, kinds = set(), set()
    for other in others:
        accepted = dig(other, "status", "acceptedNames") or {}
        if other["spec"]["group"] != group:
            continue
        names |= {
            accepted.get("plural", ""),
            accepted.get("singular", ""),
            *(accepted.get("shortNames") or []),
        }
        kinds |= {accepted.get("kind", ""), accepted.get("listKind", "")}
    for resource in BUILTIN:
        if resource.group == group:
            names.add(resource.plural)
            kinds.add(resource.kind)
    return names - {""}, kinds - {""}
