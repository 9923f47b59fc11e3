"""The records of a running test: requests, events and fault spans. Times are Unix seconds."""

import math
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from praxis_frozen import Frozen

FAULT: Final = "fault"
RESTORE: Final = "restore"
NOTE: Final = "note"
WAIT: Final = "wait"
FAILED_WAIT: Final = "failed-wait"
CRASH: Final = "crash"
NOT_SENT: Final = "not sent"
TIMED_OUT: Final = "timed out"
RETURNED_FALSE: Final = "returned False"
NO_INPUT: Final = "the inputs raised an error"
NO_AWAIT: Final = "a missing await"
NO_CALL: Final = "returned something that it did not run"


@dataclass(frozen=True, slots=True)
class Request:
    """The record of one call of a traffic's function.

    Attributes:
        at: When the call began, in Unix seconds.
        error: Empty for a success. Otherwise the exception's type name, or a phrase such as `timed out`,
            `returned False` or `not sent`.
        detail: The exception's text, with secrets not masked.
        value: The value that the function returned.
        input: The argument that the function was given.
        no_effect: True if the call raised an error that the test declared to have no effect.
    """

    at: float
    took_s: float
    error: str = ""
    detail: str = field(default="", repr=False)
    value: Any = field(default=None, repr=False, compare=False)
    input: Any = field(default=None, repr=False, compare=False)
    no_effect: bool = field(default=False, repr=False)

    @property
    def outcome(self) -> Literal["ok", "failed", "unknown"]:
        """The call's outcome: `ok`, `failed` if it surely had no effect, or else `unknown`.

        The outcome is unknown after a timeout, for example.
        """
        if self.ok:
            return "ok"
        return "failed" if self.no_effect or self.error in (NOT_SENT, RETURNED_FALSE) else "unknown"

    @property
    def ok(self) -> bool:
        """Whether the call succeeded in time."""
        return not self.error

    @property
    def was_sent(self) -> bool:
        """Whether the function was called at all."""
        return self.error != NOT_SENT

    @property
    def ended_at(self) -> float:
        """When the call ended, or was given up."""
        return self.at + self.took_s


class TimelineEvent(Frozen):
    """An event on a test's timeline, at the Unix time *at*. *took_s* is how long it took.

    lane: `fault`, `restore`, `note`, `wait`, `failed-wait` or `crash`. A crash is seen at *at*, and happened
    up to *took_s* earlier. If a service has ended without a fault, *exit* has its name and how it ended.
    """

    at: float
    lane: str
    text: str
    took_s: float = 0.0
    exit: str = ""


class FaultSpan(Frozen):
    """The times at which one fault began, took effect and ended, and whether it worked.

    Times are Unix seconds, and infinite until they are reached.

    Attributes:
        name: The fault's name, as in `fault list`.
        at, in_effect_at: When the injection began, and when it was complete.
        ending_at, ended_at: When the restore began, and when it was complete.
        lapse: How the fault lost its effect before the restore, or "".
        idle: Why the fault had nothing to act on, or "".
        spared_client: If a network fault without named peers spared the test's own connection to its target,
            and no request failed, this says so and how to include it. Otherwise "".
    """

    name: str
    text: str
    at: float
    in_effect_at: float = math.inf
    ending_at: float = math.inf
    ended_at: float = math.inf
    lapse: str = ""
    idle: str = ""
    spared_client: str = ""

    def contains(self, request: Request) -> bool:
        """Whether the fault was in effect for the whole of a request."""
        return self.in_effect_at <= request.at and request.ended_at <= self.ending_at
