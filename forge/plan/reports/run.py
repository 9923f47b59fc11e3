"""Progress events, timings and the outcome of applying a plan."""

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum

from forge.errors import ForgeError
from forge.plan.resources import PortBinding
from forge.plan.values import Key, Verb
from praxis_frozen import Frozen

VERBOSE_ONLY = "| "
"""The prefix of a progress line that is shown only with --verbose, such as a chart's NOTES."""


class Idle(StrEnum):
    """A progress report that an action had nothing to do. It replaces the verb in the action's last line."""

    SKIPPED = "skipped"  # the step's `when` is false
    UNCHANGED = "unchanged"


class ActionEventType(StrEnum):
    """The types of progress event that a plan's action emits, from STARTED to its final outcome.

    GATE concerns the wait for a condition, such as `healthy`, after the action has been applied.
    """

    STARTED = "started"
    PROGRESS = "progress"
    ACTED = "acted"  # applied, but its health gate is still pending
    GATE = "gate"
    DONE = "done"
    FAILED = "failed"
    SKIPPED = "skipped"
    STOPPED = "stopped"


class ActionEvent(Frozen):
    """A progress event of one action of a plan.

    `at` is in seconds since the run began. `text` is the progress, the reason for a wait, or the failure.
    """

    at: float
    key: Key
    verb: Verb
    type: ActionEventType
    text: str = ""


class ActionTiming(Frozen):
    """When an action started, was applied and finished its readiness wait, in seconds since the run began.

    Attributes:
        waited_for: The key of the action whose completion let this one start.
    """

    started: float
    acted: float
    ended: float
    waited_for: Key | None = None

    @property
    def took(self) -> float:
        return self.ended - self.started


class RunOutcome(Frozen):
    """The result of applying a plan: which actions succeeded, failed or were skipped, and their timings.

    Attributes:
        cancelled: True if a signal or the run's timeout stopped the run.
        skipped: Actions that never started or were cancelled.
        not_ready: The services, workloads and forwards that are not ready but have not failed, by name, each
            with the reason.
        ports: The host ports of each service, if the runtime can tell where the service listens.
    """

    done: tuple[Key, ...]
    failed: Mapping[Key, ForgeError]
    skipped: Mapping[Key, str]
    timings: Mapping[Key, ActionTiming]
    cancelled: bool = False
    not_ready: Mapping[str, str] = field(default_factory=dict)
    ports: Mapping[Key, tuple[PortBinding, ...]] = field(default_factory=dict)

    @property
    def is_complete(self) -> bool:
        return not (self.failed or self.skipped or self.cancelled)


def critical_path(timings: Mapping[Key, ActionTiming]) -> tuple[Key, ...]:
    """Return the dependency chain that determined the run's duration, first action first."""
    if not timings:
        return ()
    chain: list[Key] = []
    key: Key | None = max(timings, key=lambda k: timings[k].ended)
    while key is not None and key in timings:
        chain.append(key)
        key = timings[key].waited_for
    return tuple(reversed(chain))
