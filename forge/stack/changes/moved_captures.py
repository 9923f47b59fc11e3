"""Read the captures that follow their object again, to notice that an address has changed."""

from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from threading import Event

from forge.errors import OperationFailed
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.values import Desired, Key, Recorded, RecordPhase
from forge.stack.changes.step_drift import steps_of
from forge.stack.expand import rendered_so_far
from forge.stack.objects.cluster_view import ClusterView


def moved_captures(
    cluster: str, records: Mapping[Key, Recorded], desired: Mapping[Key, Desired], lab: LabAdapters
) -> dict[Key, dict[str, str]]:
    """Return the new value of each changed capture in a running cluster, by step and by the capture's name.

    A step that was edited or has not finished is left out, because it will run anyway.
    """
    steps = steps_of(cluster, desired)

    @cache
    def view() -> ClusterView:
        return ClusterView(next(iter(steps.values())), lab, lab.kube(cluster), records, Event())

    moved: dict[Key, dict[str, str]] = {}
    for key, record in records.items():
        if key not in steps or not record.captures or record.phase is not RecordPhase.CREATED:
            continue
        if record.fingerprint != desired[key].fingerprint:
            continue
        # If a for-each captures one name several times, the last value was recorded.
        last = {rendered.step.capture_key(): rendered.step for rendered in rendered_so_far(steps[key])}
        for name, recorded in record.captures.items():
            with suppress(OperationFailed):  # a value that cannot be read now has not changed
                value = last[name].followed_value(view()) if name in last else ""
                if value not in ("", recorded):
                    moved.setdefault(key, {})[name] = value
    return moved
