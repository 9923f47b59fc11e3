"""Find the workloads that a lab has recorded and its cluster lacks, at each health check of the page."""

from collections.abc import Collection, Mapping

from forge.frozen import Frozen
from forge.plan.faults.records import faulted_uids
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.values import Desired, Key, Recorded, RecordPhase
from forge.stack.changes.step_drift import check_drift
from forge.stack.order.flatten import type_of_step
from forge.state.model import State

_DELETING_TYPES = ("delete", "for-each")
"""The step types that can delete objects. Only forge.yaml says which objects, and the state does not."""


class Missing(Frozen):
    """A Kubernetes object that the lab has applied, and that is no longer in the cluster.

    Attributes:
        applied_by: The step that applied it.
        maybe_deleted_by: A step that may have deleted it on purpose. If None, it was deleted outside Forge.
    """

    applied_by: Key
    maybe_deleted_by: Key | None


class MissingWorkloads:
    """Remembers which of a cluster's workloads were deleted outside Forge, so that they stay on the page."""

    def __init__(self, cluster: str, adapters: LabAdapters) -> None:
        self._cluster = cluster
        self._adapters = adapters
        self._found: dict[ObjectRef, Missing] = {}
        self._judged: object = None

    def among(
        self, absent: Collection[ObjectRef], state: State, desired: Mapping[Key, Desired]
    ) -> Mapping[ObjectRef, Missing]:
        """Return the recorded and *absent* workloads, except those that a step is known to have deleted."""
        addresses = {ref.address for ref in absent}
        self._found = {ref: one for ref, one in self._found.items() if ref.address in addresses}
        records = {
            key: one
            for key, one in state.resources.items()
            if (key.kind, key.cluster) == ("step", self._cluster)
        }
        question = (
            addresses,
            state.generation,
            [desired[key].fingerprint for key in records if key in desired],
        )
        if addresses and question != self._judged:
            self._judge(addresses, records, state, desired)
        self._judged = question
        return self._found

    def _judge(
        self,
        addresses: Collection[object],
        records: Mapping[Key, Recorded],
        state: State,
        desired: Mapping[Key, Desired],
    ) -> None:
        unknown = [key for key, record in records.items() if _may_have_deleted(record, desired)]
        # An edited step must not excuse an object that only its new version deletes.
        known = {key: one for key, one in desired.items() if key not in unknown}
        certain = {ref: one for ref, one in self._found.items() if one.maybe_deleted_by is None}
        found = dict(certain)
        for step, recorded in self._missing(records, state, known):
            ref = ObjectRef(*recorded.address)
            is_applied = records[step].phase is RecordPhase.CREATED
            if ref.address in addresses and is_applied and ref not in certain:
                found[ref] = Missing(step, unknown[0] if unknown else None)
        self._found = found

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


def _may_have_deleted(record: Recorded, desired: Mapping[Key, Desired]) -> bool:
    """Return True if a step may have deleted objects, and the monitor cannot find out which.

    That is an `exec` step that has not finished, or a deleting step that was edited or has not been read.
    """
    step_type = type_of_step(record.key)
    if step_type == "exec":  # what a command has changed is recorded when it ends
        return record.phase is not RecordPhase.CREATED
    is_known = record.key in desired and desired[record.key].fingerprint == record.fingerprint
    return step_type in _DELETING_TYPES and not is_known
