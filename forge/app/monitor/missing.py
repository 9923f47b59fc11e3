"""Find the workloads that a lab has recorded and its cluster lacks, at each health check of the page."""

from collections.abc import Collection, Mapping

from forge.plan.faults.records import faulted_uids
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.step_traits import only_applies
from forge.plan.values import Desired, Key, Recorded, RecordPhase
from forge.stack.changes.step_drift import check_drift
from forge.state.model import State


class MissingWorkloads:
    """Remembers which of a cluster's workloads were deleted outside Forge, so that they stay on the page."""

    def __init__(self, cluster: str, adapters: LabAdapters) -> None:
        self._cluster = cluster
        self._adapters = adapters
        self._found: dict[ObjectRef, Key] = {}
        self._judged: object = None

    def among(
        self, absent: Collection[ObjectRef], state: State, desired: Mapping[Key, Desired]
    ) -> Mapping[ObjectRef, Key]:
        """Return those of the recorded and *absent* workloads that should exist, each with its step.

        A later step may have deleted one on purpose, which only the check for drift can tell.
        """
        addresses = {ref.address for ref in absent}
        self._found = {ref: step for ref, step in self._found.items() if ref.address in addresses}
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
        if (
            addresses
            and question != self._judged
            and not any(_may_have_deleted(one, desired) for one in records.values())
        ):
            for step, ref in self._missing(records, state, desired):
                if ref.address in addresses and records[step].phase is RecordPhase.CREATED:
                    self._found[ObjectRef(*ref.address)] = step
        self._judged = question
        return self._found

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
    """Whether a step may have deleted objects, in a version of it that the monitor has not read."""
    step = desired.get(record.key)
    if step is None:
        return not record.objects
    return not only_applies(step) and record.fingerprint != step.fingerprint
