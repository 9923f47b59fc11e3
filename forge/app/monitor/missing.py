"""Find the workloads that a lab has recorded and its cluster lacks, by the drift check that `status` uses."""

from collections.abc import Callable, Collection, Mapping

from forge.plan.faults.records import faulted_uids
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.values import Desired, Key, Recorded, RecordPhase
from forge.stack.changes.step_drift import check_drift
from forge.stack.order.flatten import type_of_step
from forge.state.model import State
from praxis_frozen import Frozen

MISSING = "missing"
"""The summary of an item that should exist, and does not."""
_DELETING_TYPES = ("delete", "for-each")


class LabFiles(Frozen):
    """What the check for missing workloads needs to know about a lab's forge.yaml, state and lock.

    Attributes:
        stamp: Changes whenever one of these files does.
        is_busy: True if a command holds the lab's lock.
        read_desired: Returns the resources of forge.yaml, or none if it cannot be loaded. It is slow.
    """

    stamp: object
    is_busy: bool
    read_desired: Callable[[], Mapping[Key, Desired]]


class Missing(Frozen):
    """A Kubernetes object that the lab has applied, and that is no longer in the cluster.

    Attributes:
        applied_by: The step that applied it.
        doubt: Why it cannot be told yet whether the lab has deleted it on purpose, or "".
    """

    applied_by: Key
    doubt: str


class MissingWorkloads:
    """Tells which of a cluster's absent workloads should exist. It asks again only after a change."""

    def __init__(self, cluster: str, adapters: LabAdapters) -> None:
        self._cluster = cluster
        self._adapters = adapters
        self._found: dict[ObjectRef, Missing] = {}
        self._question: object = None

    def among(
        self, absent: Collection[ObjectRef], state: State, files: LabFiles
    ) -> Mapping[ObjectRef, Missing]:
        """Return the recorded and *absent* workloads, except those that a step deletes."""
        addresses = {ref.address for ref in absent}
        question = (addresses, files.stamp, files.is_busy)
        if question != self._question:
            self._found = self._judge(addresses, state, files) if addresses else {}
            self._question = question
        return self._found

    def _judge(
        self, addresses: Collection[object], state: State, files: LabFiles
    ) -> dict[ObjectRef, Missing]:
        records = {
            key: one
            for key, one in state.resources.items()
            if (key.kind, key.cluster) == ("step", self._cluster)
        }
        desired = files.read_desired()
        running = [
            key for key, one in records.items() if files.is_busy and one.phase is not RecordPhase.CREATED
        ]
        doubt = ""
        if running:  # what a step has deleted is recorded when it ends
            doubt = f"{running[0]} is still running"
        elif not desired and any(type_of_step(key) in _DELETING_TYPES for key in records):
            doubt = "only forge.yaml can tell whether a step deletes it"

        found = {}
        for step, recorded in self._missing(records, state, desired):
            ref = ObjectRef(*recorded.address)
            # An object without a UID was only about to be created.
            if ref.address not in addresses or not recorded.uid:
                continue
            is_known = ref in self._found and not self._found[ref].doubt
            if is_known or step not in running:
                found[ref] = Missing(step, "" if is_known else doubt)
        return found

    def _missing(
        self, records: Mapping[Key, Recorded], state: State, desired: Mapping[Key, Desired]
    ) -> list[tuple[Key, ObjectRef]]:
        missing: list[tuple[Key, ObjectRef]] = []
        checks = check_drift(
            self._cluster,
            records,
            desired,
            self._adapters,
            faulted_uids(state.faults),
            partial=True,
            all_records=state.resources.values(),
            on_missing=lambda step, ref: missing.append((step, ref)),
        )
        list(checks)
        return missing
