"""The activity log: runs, their actions and faults, as JSON lines that other processes can follow.

Only the holder of the lab's lock appends. The state file is authoritative, so the log is not synced to disk,
a failed write is ignored and an unreadable line is skipped. The log holds no progress text, which may quote a
tool's output.
"""

import json
import os
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from forge import atomic
from forge.plan.faults.records import Fault
from forge.plan.reports.run import ActionEvent, ActionEventType, RunOutcome
from praxis_frozen import Frozen

FILE = "activity.log"
INJECTED = "injected"
_MAX_BYTES = 256 * 1024
_KEPT_ENTRIES = 300
_MAX_TEXT = 400
_UNRECORDED = (ActionEventType.PROGRESS, ActionEventType.GATE, ActionEventType.ACTED)


class Activity(Frozen):
    """One entry of a lab's activity log. `at` is in Unix seconds, and the other fields depend on `type`:

    type      subject        word          text
    begin     the command                                `actions` is the size of its plan
    action    a resource     its stage     the verb, or why it failed
    end                      the outcome
    fault     its name                     its description
    injected  its name       `in effect`   `fault`
    restore   its name
    """

    at: float
    type: str
    subject: str = ""
    word: str = ""
    text: str = ""
    actions: int = 0


class ActivityLog:
    """Appends to and reads the activity log of a state directory, which records commands and faults.

    It never creates the directory.
    """

    def __init__(self, directory: Path) -> None:
        self.path = directory / FILE

    def begin(self, command: str, actions: int = 0) -> None:
        self._trim()
        self._append(Activity(time.time(), "begin", command, actions=actions))

    def recording(
        self, on_event: Callable[[ActionEvent], None], *, is_masked: bool
    ) -> Callable[[ActionEvent], None]:
        """Return a listener that logs when each action starts and ends, and passes all events to *on_event*.

        The cause of a failure is logged only if *is_masked* says that its secrets are masked.
        """

        def record(event: ActionEvent) -> None:
            if event.type not in _UNRECORDED:
                cause = event.text[:_MAX_TEXT] if is_masked else ""
                text = cause if event.type is ActionEventType.FAILED else event.verb.value
                self._append(Activity(time.time(), "action", str(event.key), event.type.value, text))
            on_event(event)

        return record

    def end(self, outcome: RunOutcome | None = None) -> None:
        failed = outcome is not None and not outcome.is_complete
        word = "interrupted" if outcome and outcome.cancelled else "failed" if failed else "done"
        self._append(Activity(time.time(), "end", word=word))

    def faults_changed(self, before: Collection[Fault], after: Collection[Fault]) -> None:
        old, new = ({fault.name: describe(fault) for fault in faults} for faults in (before, after))
        for name in old.keys() - new.keys():
            self._append(Activity(time.time(), "restore", name))
        for name, text in new.items():
            if old.get(name) != text:
                self._append(Activity(time.time(), "fault", name, text=text))

    def injected(self, faults: Collection[Fault]) -> None:
        for fault in faults:
            self._append(Activity(time.time(), INJECTED, fault.name, "in effect", "fault"))

    def read(self) -> Iterator[Activity]:
        """Yield the entries of the activity log, oldest first, skipping any line that cannot be parsed."""
        try:
            lines = self.path.read_bytes().splitlines()
        except OSError:
            return
        for line in lines:
            with suppress(ValueError, TypeError, KeyError, OverflowError, RecursionError):
                found = json.loads(line)
                kind, subject, word, text = (str(found[name]) for name in ("type", "subject", "word", "text"))
                # Python's JSON parser accepts NaN and Infinity. `int` raises for those, so that the line is
                # skipped.
                at = int(found["at"] * 1000) / 1000
                yield Activity(at, kind, subject, word, text, int(found["actions"]))

    def _append(self, entry: Activity) -> None:
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
        with suppress(OSError), os.fdopen(os.open(self.path, flags, 0o600), "wb") as log:
            log.write(_line(entry))

    def _trim(self) -> None:
        with suppress(OSError):
            if self.path.stat().st_size > _MAX_BYTES:
                kept = [entry for entry in self.read() if entry.type != "action"][-_KEPT_ENTRIES:]
                atomic.write(self.path, b"".join(map(_line, kept)))


def describe(fault: Fault) -> str:
    if fault.pod_traffic and 0 < fault.pod_traffic.loss < 1:
        return f"{fault} ({fault.pod_traffic.loss * 100:g}% loss)"
    return f"{fault} ({fault.traffic.impairment})" if fault.traffic and fault.traffic.paths else str(fault)


def _line(entry: Activity) -> bytes:
    return json.dumps(asdict(entry)).encode() + b"\n"
