"""Journal every action in the state file before it starts and after it ends.

If Forge is killed in between, the next run finds a `creating` or `removing` record and reconciles it with the
live resource.
"""

import threading
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from forge.errors import OperationFailed
from forge.plan.faults.records import Fault, with_fault, without_fault
from forge.plan.interfaces.resource_kind import ApplyIntent, ApplyResult
from forge.plan.objects import HelmRelease, ObjectRef
from forge.plan.values import Allocation, Desired, Key, Recorded, RecordPhase
from forge.state.activity import ActivityLog
from forge.state.model import Operation, State, Suspension
from forge.state.store import StateStore


class Journal:
    """Thread-safe writer of a lab's state. *now* returns Unix seconds.

    Methods raise OperationFailed if the state cannot be saved, and the caller must then not act. With
    `required=False` write errors are ignored, so that `down` works on a full disk.
    """

    def __init__(
        self, store: StateStore, state: State, now: Callable[[], float], *, required: bool = True
    ) -> None:
        self._required = required
        self._store = store
        self._now = now
        self._lock = threading.Lock()
        self.state = state
        self.activity = ActivityLog(store.directory)

    def begin_operation(self, command: str, runtime: str, allocation: Allocation) -> None:
        operation = Operation(command, self._now())
        self._write(lambda s: replace(s, runtime=runtime, allocation=allocation, last_operation=operation))

    def end_operation(self, outcome: str) -> None:
        def close(state: State) -> State:
            operation = state.last_operation
            return (
                state
                if operation is None
                else replace(state, last_operation=replace(operation, outcome=outcome))
            )

        self._write(close)

    def record_secret_inputs(self, hashes: Mapping[str, str]) -> None:
        if hashes != self.state.secret_inputs:
            self._write(lambda state: replace(state, secret_inputs=hashes))

    def mark_creating(self, desired: Desired) -> None:
        """Record that a resource is about to be created or applied again.

        The objects and Helm releases of its earlier record are kept, in case the action fails.
        """
        before = self.state.resources.get(desired.key, Recorded(desired.key, RecordPhase.CREATING))
        record = Recorded(
            desired.key,
            RecordPhase.CREATING,
            desired.name,
            desired.fingerprint,
            before.id if desired.key.cluster is not None else "",
            self._now(),
            captures=before.captures,
            objects=before.objects,
            releases=before.releases,
            outputs=before.outputs,
            edits=before.edits,
            secret=before.secret,
            refused=before.refused,
            fields=before.fields,
            depends_on=desired.depends_on,
            settings=desired.settings,
        )
        self._put(record)

    def record_intent(self, key: Key, intent: ApplyIntent) -> None:
        """Add the objects, Helm releases and outputs that a step is about to write to the step's record.

        If the record belongs to an earlier cluster, its objects and releases are dropped first. The state is
        saved only if the record changes.
        """

        def extended(record: Recorded) -> Recorded:
            same = record.id == intent.cluster
            objects = record.objects if same else ()
            named = {ref.identity for ref in objects}
            new = tuple(ref for ref in intent.objects if ref.identity not in named)
            releases = record.releases if same else ()
            more = tuple(r for r in intent.releases if r not in releases)
            outputs = tuple(dict.fromkeys((*record.outputs, *intent.outputs)))
            return replace(
                record,
                id=intent.cluster,
                outputs=outputs,
                objects=(*objects, *new),
                releases=(*releases, *more),
            )

        record = self.state.resources.get(key)
        if record is not None and extended(record) != record:
            self._write(
                lambda s: _take_over_releases(s, key, intent.releases).with_record(
                    extended(s.resources[key])
                ),
                None if intent.releases else key,
            )

    def mark_created(self, desired: Desired, made: ApplyResult) -> None:
        left = made.leftovers or ApplyIntent(made.id)
        record = Recorded(
            desired.key,
            RecordPhase.CREATED,
            desired.name,
            desired.fingerprint if made.fingerprint is None else made.fingerprint,
            made.id,
            self._now(),
            captures=made.captures,
            objects=(*made.objects, *left.objects),
            releases=(*made.releases, *left.releases),
            outputs=(*made.outputs, *left.outputs),
            pending=made.leftovers is not None,
            expires_at=made.expires_at,
            edits=made.edits,
            secret=desired.captures_secrets,
            fields=desired.fields,
            depends_on=desired.depends_on,
            settings=desired.settings,
        )
        self._put(record)

    def mark_pruned(self, key: Key, made: ApplyResult) -> None:
        """Update a step's record after deleting the objects and Helm releases that it no longer has."""
        self._change(
            key,
            lambda r: replace(
                r,
                objects=made.objects,
                releases=tuple(x for x in r.releases if x in made.releases),
                outputs=made.outputs,
                pending=False,
            ),
        )

    def mark_pending(self, keys: Collection[Key]) -> None:
        """Record that these steps must run, so that the next run does so even if this one is interrupted."""
        records = self.state.resources
        if marked := {key: replace(records[key], pending=True) for key in keys if key in records}:
            self._write(lambda state: replace(state, resources={**state.resources, **marked}))

    def hide_captures(self, desired: Mapping[Key, Desired], is_secret: Callable[[str], bool]) -> None:
        """Move the captures in the state that are now known to be secret to their separate store."""
        for key, record in self.state.resources.items():
            if record.secret or not record.captures:
                continue
            is_marked = key in desired and desired[key].captures_secrets
            if is_marked or any(map(is_secret, record.captures.values())):
                self._put(replace(record, secret=True))
                # The state's backup file still holds the secret values, until a second write replaces it.
                self._write(lambda state: state)

    def update_dependencies(self, desired: Desired) -> None:
        """Save a service's changed `dependsOn` in its record. Such an edit does not recreate the service."""
        before = self.state.resources.get(desired.key)
        if before is not None and before.depends_on != desired.depends_on:
            self._put(replace(before, depends_on=desired.depends_on))

    def mark_refused(self, key: Key, names: Collection[str]) -> None:
        """Record the names of data that `up` has refused to delete, so that the next plan lists it."""
        self._change(key, lambda record: replace(record, refused=tuple(sorted({*record.refused, *names}))))

    def mark_ready(self, key: Key) -> None:
        self._change(key, lambda record: replace(record, ready=True, pending=False, at=self._now()))

    def update_records(self, records: Collection[Recorded]) -> None:
        """Save these resource records in the state with one write, which is skipped if none has changed."""
        marked = {record.key: record for record in records if record != self.state.resources[record.key]}
        if marked:
            self._write(lambda state: replace(state, resources={**state.resources, **marked}))

    def mark_started(self, key: Key) -> None:
        self._change(key, lambda record: replace(record, stopped=False, resume=False))

    def mark_stopped(self, key: Key) -> None:
        self._change(key, lambda record: replace(record, stopped=True, ready=False, resume=False))

    def mark_lab_stopped(self, keys: Collection[Key], running: Collection[Key]) -> None:
        """Record that `stop` is about to halt *keys*, and which of them are running and must resume.

        A second `stop` keeps the list of the resources that the first found running.
        """
        marked = {
            key: replace(record, stopped=True, ready=False, resume=record.resume or key in running)
            for key, record in self.state.resources.items()
            if key in keys
        }
        self._write(lambda state: replace(state, resources={**state.resources, **marked}))

    def set_suspension(self, suspension: Suspension | None) -> None:
        self._write(lambda state: replace(state, suspension=suspension))

    def add_fault(self, fault: Fault) -> Fault:
        """Record a fault in the state before it is injected, and return the recorded fault.

        If a fault of the same name is already active, the two are merged into one record.
        """
        self._write(lambda state: replace(state, faults=with_fault(state.faults, fault)))
        return next(f for f in self.state.faults if f.name == fault.name)

    def replace_fault(self, changed: Fault) -> None:
        """Overwrite the record of the active fault that has the same name as *changed*."""

        def update(state: State) -> State:
            faults = tuple(changed if fault.name == changed.name else fault for fault in state.faults)
            return replace(state, faults=faults)

        self._write(update)

    def remove_fault(self, fault: Fault) -> None:
        self._write(lambda state: replace(state, faults=without_fault(state.faults, fault.name)))

    def refresh_objects(self, now: Mapping[ObjectRef, ObjectRef]) -> None:
        """Update the recorded versions of Kubernetes objects that Forge itself has changed.

        *now* maps each recorded reference to the current one. The changes are then not reported as drift.
        """
        for record in tuple(self.state.resources.values()):
            objects = tuple(replace(now.get(ref, ref), defaulted=ref.defaulted) for ref in record.objects)
            if objects != record.objects:
                self._put(replace(record, objects=objects))

    def mark_removing(self, key: Key) -> None:
        self._change(key, lambda record: replace(record, phase=RecordPhase.REMOVING, at=self._now()))

    def remove_record(self, key: Key) -> None:
        self._write(lambda state: state.without(key), key if key.cluster else None)

    def _put(self, record: Recorded) -> None:
        self._write(lambda state: state.with_record(record), record.key)

    def _change(self, key: Key, change: Callable[[Recorded], Recorded]) -> None:
        """Replace a resource's record with the result of *change*, and save it.

        Do nothing if it has no record.
        """
        record = self.state.resources.get(key)
        if record is not None:
            self._write(lambda state: state.with_record(change(state.resources[key])), key)

    def releases(self, cluster: str | None) -> frozenset[HelmRelease]:
        """Return the helm releases that Forge installed in a cluster."""
        records = self.state.resources.values()
        return frozenset(r for record in records for r in record.releases if record.key.cluster == cluster)

    def _write(self, change: Callable[[State], State], only: Key | None = None) -> None:
        with self._lock:
            faults, changed = self.state.faults, change(self.state)
            try:
                self.state = self._store.write(changed, only)
            except OperationFailed:
                if self._required:
                    raise
                self.state = changed
            if changed.faults != faults:
                self.activity.faults_changed(faults, changed.faults)


def _take_over_releases(state: State, key: Key, releases: tuple[HelmRelease, ...]) -> State:
    """Return the state with these Helm releases removed from the records of the cluster's other steps.

    Steps are keyed by their position, so after a step is inserted, a release belongs to another key.
    """
    for other, record in state.resources.items() if releases else ():
        if other != key and other.cluster == key.cluster and set(record.releases) & set(releases):
            left = tuple(r for r in record.releases if r not in releases)
            state = state.with_record(replace(record, releases=left))
    return state
