"""`suspend` and `resume`: freeze a lab's processes in memory, and let them continue later."""

from collections.abc import Callable

from forge.app.faults import timer
from forge.app.journal import Journal
from forge.app.lab import LocatedLab, now, require_running
from forge.app.reconcile import suspension
from forge.app.run_options import DEFAULTS, RunOptions
from forge.errors import OperationFailed
from forge.plan.interfaces.progress import Cancel
from forge.plan.values import Key
from praxis_frozen import Frozen


class Resumed(Frozen):
    """The result of resuming a suspended lab.

    Attributes:
        running: The services and clusters that run again.
        ended: The services and clusters that ended while the lab was suspended. They need a `start`.
    """

    running: tuple[Key, ...] = ()
    ended: tuple[Key, ...] = ()


def suspend(
    lab: LocatedLab, note: Callable[[str], None], cancel: Cancel, request: RunOptions = DEFAULTS
) -> tuple[Key, ...]:
    """Freeze the lab's services and clusters, and return them. Needs no forge.yaml."""
    environment = lab.state().owner.environment
    with lab.locked(environment, "praxis-forge suspend", note, cancel.is_set, if_suspended=True):
        state = lab.state()
        return suspension.freeze(Journal(lab.store, state, now), request.factories(lab, state.owner))


def resume(
    lab: LocatedLab, note: Callable[[str], None], cancel: Cancel, request: RunOptions = DEFAULTS
) -> Resumed:
    """Unfreeze a suspended lab, end the faults that have expired meanwhile, and wait until it is healthy.

    Edits of forge.yaml are not applied. If a process has ended meanwhile, the lab is only unfrozen. The wait
    is skipped if any fault is still active. Raises UsageError FG0870 for a stopped lab, and Unhealthy if it
    runs but does not recover.
    """
    environment = lab.state().owner.environment
    with lab.locked(environment, "praxis-forge resume", note, cancel.is_set, if_suspended=True):
        journal = Journal(lab.store, lab.state(), now)
        factories = request.factories(lab, journal.state.owner)
        thawed = suspension.thaw(journal, factories)
        if thawed is None:
            require_running(journal.state)
            return Resumed()
    if not thawed.ended:
        _end_due_faults(lab, request)
        with lab.locked(environment, "praxis-forge resume", note, cancel.is_set):
            journal = Journal(lab.store, lab.state(), now)
            suspension.await_serving(lab, journal, factories, thawed, note, cancel, request.timeout_s)
    return Resumed(thawed.running, thawed.ended)


def _end_due_faults(lab: LocatedLab, request: RunOptions) -> None:
    """End the faults that expired while the lab was suspended, without waiting for their timer."""
    due = [fault for fault in lab.state().faults if fault.until is not None and fault.until <= now()]
    try:
        timer.end_expired(lab, [fault.name for fault in due], request)
    except OperationFailed:
        timer_came_first = all(fault not in due for fault in lab.state().faults)
        if not timer_came_first:
            raise
