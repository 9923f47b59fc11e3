"""Fault injection: the available faults and the requests they affect.

| kind | what a caller sees | parameters |
|---|---|---|
| down | connections refused, open ones reset | |
| slow | all times multiplied | factor (10) |
| hang | the request is read and never answered | |
| error | an error status | status (500), retry_after |
| reset | the connection is reset in the body | after (3) chunks |
| malformed | a broken piece in the stream, then the end | after (3) chunks, form: framing, json |
| capacity | fewer requests run at once | running (1) |
| unhealthy | `/health` answers 503, everything else works | |

Every fault accepts `seconds` (end after that long). `requests` (end after that many) and `share` (the
affected fraction, fixed by seed and request ID) apply to `hang`, `error`, `reset` and `malformed`. `hang` and
`error` accept `scope: all` to affect `/health` and `/metrics` too.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from edge.simulator import tokens

type Kind = Literal["down", "slow", "hang", "error", "reset", "malformed", "capacity", "unhealthy"]
KINDS: tuple[Kind, ...] = ("down", "slow", "hang", "error", "reset", "malformed", "capacity", "unhealthy")


class Fault(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Fault parameters. Each kind of fault ignores those that do not apply to it."""

    factor: float = 10.0
    status: int = 500
    retry_after: int | None = None
    after: int = 3
    form: Literal["framing", "json"] = "framing"
    running: int = 1
    scope: Literal["api", "all"] = "api"
    share: float = 1.0
    requests: int | None = None
    seconds: float | None = None


_RULES: tuple[tuple[str, Callable[[Fault], bool]], ...] = (
    ("share must be 0..1", lambda fault: 0 <= fault.share <= 1),
    ("status must be 400..599", lambda fault: 400 <= fault.status <= 599),
    ("factor must be above 0 and at most 1000000", lambda fault: 0 < fault.factor <= 1e6),
    ("running must be 0 or more", lambda fault: fault.running >= 0),
    ("after must be 0 or more", lambda fault: fault.after >= 0),
    ("retry_after must be 0 or more", lambda fault: fault.retry_after is None or fault.retry_after >= 0),
    ("requests must be 1 or more", lambda fault: fault.requests is None or fault.requests >= 1),
    ("seconds must be above 0", lambda fault: fault.seconds is None or fault.seconds > 0),
)


@dataclass(slots=True)
class _ActiveFault:
    fault: Fault
    left: int | None
    until: float | None


class InvalidFault(ValueError):
    """The fault kind or its parameters are invalid; nothing was changed."""


@dataclass(slots=True)
class FaultInjector:
    """The active faults, at most one per kind."""

    seed: int = 0
    _active: dict[str, _ActiveFault] = field(default_factory=dict)

    def switch_on(self, kind: str, parameters: bytes, now: float) -> Fault:
        """Enable a fault, or raise InvalidFault and change nothing."""
        if kind not in KINDS:
            raise InvalidFault(f"no fault named {kind!r}; choose from {', '.join(KINDS)}")
        try:
            fault = msgspec.json.decode(parameters or b"{}", type=Fault)
        except msgspec.DecodeError as error:
            raise InvalidFault(str(error)) from None
        wrong = [name for name, holds in _RULES if not holds(fault)]
        if wrong:
            raise InvalidFault("; ".join(wrong))
        until = None if fault.seconds is None else now + fault.seconds
        self._active[kind] = _ActiveFault(fault, fault.requests, until)
        return fault

    def switch_off(self, kind: str | None = None) -> None:
        """Disable one fault, or all if *kind* is None."""
        if kind is None:
            self._active.clear()
        else:
            self._active.pop(kind, None)

    def active(self, kind: Kind, now: float) -> Fault | None:
        """Return the parameters of the fault of this *kind* if it is active, or else None.

        This does not use up any of the fault's `requests` limit.
        """
        active = self._active.get(kind)
        if active is None:
            return None
        if (active.until is not None and now >= active.until) or active.left == 0:
            del self._active[kind]
            return None
        return active.fault

    def trigger(self, kind: Kind, request_id: str, now: float) -> Fault | None:
        """Return the active fault of this *kind* if it affects this request, or else None.

        An affected request uses up one of the fault's `requests` limit.
        """
        fault = self.active(kind, now)
        if fault is None or (
            fault.share < 1 and tokens.rng(self.seed, kind, request_id).random() >= fault.share
        ):
            return None
        active = self._active[kind]
        if active.left is not None:
            active.left -= 1
        return fault

    def next_end(self) -> float | None:
        """Return the time at which the next fault expires, if any."""
        return min((a.until for a in self._active.values() if a.until is not None), default=None)

    def describe(self, now: float) -> dict[str, object]:
        """Return the parameters of the active faults by kind."""
        on = {kind: self.active(kind, now) for kind in KINDS}
        return {kind: msgspec.to_builtins(fault) for kind, fault in on.items() if fault}
