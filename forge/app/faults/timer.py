"""End faults when their duration is over: `python -m forge.app.faults.timer CONFIG STATE_DIR NAME...`.

The command that injects them starts this process first, in a session of its own, so they also end if that
command is killed. The timer follows the state, and exits when none of its faults has a deadline any more. If
it fails or dies, `status` and `fault list` report the fault as overdue.

The timer only waits, and a new process restores the faults. If Forge is upgraded meanwhile, the modules that
the timer has loaded would not fit those that a restore loads.
"""

import subprocess
import sys
import threading
import time
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path
from typing import Final

from forge.app.faults.restore import end_faults
from forge.app.lab import LabOptions, LocatedLab, now
from forge.app.run_options import DEFAULTS, RunListener, RunOptions
from forge.app.timer_process import MODULE
from forge.errors import ForgeError, OperationFailed
from forge.plan.faults.records import Fault

_POLL_S: Final = 0.5
_SUSPENDED_POLL_S: Final = 2.0
_RETRY_S: Final = 5.0
_ATTEMPTS: Final = 12
_RESTORE: Final = "--restore"
_HEAD_START_S: Final = 1.0
"""How long before a deadline the restoring process starts, because it takes time to load."""


def end_expired(lab: LocatedLab, names: Collection[str], request: RunOptions = DEFAULTS) -> None:
    """Restore each of the named faults whose duration is over. Raises ForgeError."""
    due = [fault for fault in _timed(lab, names) if fault.until is not None and fault.until <= now()]
    if not due:
        return

    def require_unchanged() -> None:
        if not set(due) <= set(_timed(lab, names)):
            raise _not_ended(due, "another command has changed it meanwhile")

    listener = RunListener(lambda _: None, lambda _: None, lambda _: None)
    same = replace(lab, options=replace(lab.options, runtime=lab.state().runtime))
    _, outcome = end_faults(same, due, listener, threading.Event(), request, require_unchanged)
    for error in outcome.failed.values():
        raise _not_ended(due, str(error))


def _timed(lab: LocatedLab, names: Collection[str]) -> list[Fault]:
    """Return those of the named faults that are active and have a deadline.

    The list is empty while `down` runs, and while the lab is stopped, since `start` ends every fault.
    """
    state = lab.store.read()
    last = state.last_operation if state else None
    is_going = last is not None and (last.command, last.outcome) == ("down", "running")
    faults = () if state is None or state.is_stopped or is_going else state.faults
    return [fault for fault in faults if fault.name in names and fault.until is not None]


def _is_suspended(lab: LocatedLab) -> bool:
    state = lab.store.read()
    return state is not None and state.suspension is not None


def _not_ended(faults: Collection[Fault], why: str) -> OperationFailed:
    return OperationFailed("FG0828", f"cannot end {', '.join(map(str, faults))}", why=why)


def _seconds_left(faults: Collection[Fault]) -> float:
    return min((fault.until or 0.0 for fault in faults), default=0.0) - now()


def main(config: str, state_dir: str, *names: str) -> None:
    # This blocks until the injecting command closes the pipe, which happens when it has finished or died.
    sys.stdin.read()
    lab = LocatedLab(Path(config), Path(state_dir), LabOptions())
    restore = [sys.executable, "-P", "-m", MODULE, _RESTORE, config, state_dir, *names]
    failures = 0
    while failures < _ATTEMPTS and (faults := _timed(lab, names)):
        wait_s = _seconds_left(faults) - _HEAD_START_S
        # A suspended lab cannot be restored. Faults that become due meanwhile end right after `resume`.
        if _is_suspended(lab):
            time.sleep(_SUSPENDED_POLL_S)
        elif wait_s > 0:
            time.sleep(min(_POLL_S, wait_s))
        elif subprocess.call(restore) != 0:
            failures += 1
            time.sleep(_RETRY_S if _timed(lab, names) else 0.0)


def _restore(config: str, state_dir: str, *names: str) -> None:
    """Wait for a deadline that is about to pass, and end the faults that are due."""
    lab = LocatedLab(Path(config), Path(state_dir), LabOptions())
    try:
        time.sleep(max(0.0, min(_HEAD_START_S, _seconds_left(_timed(lab, names)))))
        if not _is_suspended(lab):
            end_expired(lab, names)
    except ForgeError as error:
        sys.exit(f"{time.strftime('%F %T')} {error}")


if __name__ == "__main__":
    if sys.argv[1] == _RESTORE:
        _restore(*sys.argv[2:])
    else:
        main(*sys.argv[1:])
