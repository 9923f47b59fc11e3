"""Define scenarios and run their steps.

A step performs an action and then runs checks. A check inspects the lab once and returns Evidence or raises;
`eventually` retries it.
"""

import secrets
import threading
import time
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from e2e.bounds import Bound, LabTimings, default_bound
from e2e.lab.grid_lab import GridLab, LabUnavailable
from e2e.lab.kube import KubeRequestFailed
from e2e.runner.observations import Outage, ProviderKill, RevisionEvent
from forge.api import MeasuredTime, TimelineEvent, Traffic
from grid.contract.status import StatusRejected

_POLL_S = 0.1
_REQUESTS_S = 2.0
_OVERTIME_S = 10.0
"""The seconds that a check is retried past its time bound, to report by how much it was missed."""


class CheckPending(Exception):
    """Raised by a check when the lab is not in the expected state. The message gives the actual state.

    `eventually` retries such a check. Without it, the step fails.
    """


class StepSkipped(Exception):
    """Raised when a scenario step cannot be verified in this lab, for example for lack of network isolation.

    The step is reported as skipped, and the scenario continues.
    """


class CheckFailed(Exception):
    """A check or its precondition failed, and retrying cannot help."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """The result of a passed check. The field names are part of the JSON report.

    claim: the expectation. seen: a one-line observation. facts: machine-readable details, never secrets.
    within_s: the seconds for which the check was retried before it passed.
    """

    claim: str
    seen: str
    facts: Mapping[str, Any] = field(default_factory=dict)
    within_s: float = 0.0


type Check = Callable[[ScenarioContext], Evidence]
type Action = Callable[[ScenarioContext], None]


def _no_action(_: ScenarioContext) -> None:
    """Do nothing, for a step that only has checks."""


@dataclass(frozen=True, slots=True)
class Step:
    """An action, followed by checks that run in order."""

    title: str
    checks: tuple[Check, ...] = ()
    action: Action = _no_action


@dataclass(frozen=True, slots=True)
class Scenario:
    """An end-to-end test: a sequence of steps that verify one guarantee, stated in `intent`.

    Attributes:
        cleanup: Restores the lab, even after a failure.
        skip_reason: Returns why the scenario cannot run, or None.
        on_fleet: True if it needs the grid-fleet lab. Its traffic then goes through the traffic manager.
    """

    name: str
    intent: str
    steps: tuple[Step, ...]
    cleanup: Action = _no_action
    skip_reason: Callable[[GridLab], str | None] = lambda _: None
    on_fleet: bool = False


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of one scenario step. Times are Unix seconds.

    *fault* says why the step failed, and *skipped* why it was skipped. Each is empty otherwise.
    """

    title: str
    at: float
    ended_at: float
    evidence: tuple[Evidence, ...]
    fault: str = ""
    skipped: str = ""

    @property
    def ok(self) -> bool:
        return not self.fault


@dataclass(frozen=True, slots=True)
class ScenarioResult:
    """The results of a scenario's steps.

    Attributes:
        skipped: Why the scenario did not run, or empty.
        verdicts: The checks of the background traffic and of the measured times.
    """

    scenario: Scenario
    steps: tuple[StepResult, ...]
    marks: tuple[TimelineEvent, ...] = ()
    skipped: str = ""
    verdicts: tuple[StepResult, ...] = ()

    @property
    def results(self) -> tuple[StepResult, ...]:
        return (*self.steps, *self.verdicts)

    @property
    def not_run(self) -> tuple[Step, ...]:
        titles = {step.title for step in self.steps}
        return tuple(step for step in self.scenario.steps if step.title not in titles)

    @property
    def ok(self) -> bool:
        return all(result.ok for result in self.results)


@dataclass
class ScenarioContext:
    """The state of one run of a scenario, which every action and check receives.

    Attributes:
        memory: Values that steps pass to each other, by name.
        bounds: The user's overrides of the time bounds.
        timings: The lab's configured times, which the first step reads.
    """

    lab: GridLab
    memory: dict[str, Any] = field(default_factory=dict)
    marks: list[TimelineEvent] = field(default_factory=list)
    cancel: threading.Event = field(default_factory=threading.Event)
    bounds: Mapping[Bound, float] = field(default_factory=dict)
    timings: LabTimings | None = None
    revisions: list[RevisionEvent] = field(default_factory=list)
    kills: list[ProviderKill] = field(default_factory=list)
    measured: list[MeasuredTime] = field(default_factory=list)
    id: str = field(default_factory=lambda: secrets.token_hex(4))
    outages: list[Outage] = field(default_factory=list)
    traffic: Traffic | None = None

    def await_requests(self) -> None:
        """Wait briefly for two more background requests, so that some are sent while a fault is active."""
        if self.traffic is not None and self.traffic.is_running:
            self.traffic.wait(2, at_most=_REQUESTS_S)

    def session_id(self, name: str) -> str:
        """Return a session ID that is unique to this run, since the edge remembers earlier sessions."""
        return f"{name}-{self.id}"

    def bound(self, name: Bound) -> float:
        return self.bounds.get(name) or default_bound(name, self.timings)

    def measure(self, name: Bound, seconds: float) -> None:
        self.measured.append(MeasuredTime(name, seconds, self.bound(name)))

    def lab_timings(self) -> LabTimings:
        """Return the lab's configured times. Raises CheckFailed before they were read."""
        if self.timings is None:
            raise CheckFailed("no earlier step read the lab's timings")
        return self.timings

    def mark(self, lane: str, text: str, at: float | None = None) -> None:
        self.marks.append(TimelineEvent(time.time() if at is None else at, lane, text))

    def recall(self, name: str) -> Any:
        """Return a value that an earlier step stored. Raises CheckFailed if none did."""
        if name not in self.memory:
            raise CheckFailed(f"no earlier step remembered {name!r}")
        return self.memory[name]


def eventually(check: Check, within: float | Bound) -> Check:
    """Wrap *check* so that it is retried until it passes or the time limit *within* is over.

    *within* is a number of seconds, or a Bound, to which 10 seconds are added. The check is retried if it
    raises CheckPending or the lab cannot be read, and the last such error is reported at the end. Other
    errors, such as CheckFailed, are never retried.
    """

    def retry(run: ScenarioContext) -> Evidence:
        started = time.monotonic()
        within_s = run.bound(within) + _OVERTIME_S if isinstance(within, Bound) else within
        while True:
            try:
                found = check(run)
            except (CheckPending, KubeRequestFailed, LabUnavailable, StatusRejected) as seen:
                if time.monotonic() - started >= within_s:
                    raise CheckPending(f"{seen} (for {within_s:g} s)") from seen
            else:
                took = time.monotonic() - started
                return Evidence(found.claim, found.seen, found.facts, took)
            if run.cancel.wait(_POLL_S):
                raise CheckFailed("the run was stopped")

    return retry


def run_scenario(
    scenario: Scenario, run: ScenarioContext, on_step: Callable[[Step, StepResult | None], None]
) -> ScenarioResult:
    """Run a scenario's steps until one fails, then its cleanup, and return the results.

    *on_step* is called with None before each step, and with its result afterwards.
    """
    reason = scenario.skip_reason(run.lab)
    if reason:
        return ScenarioResult(scenario, (), skipped=reason)
    results: list[StepResult] = []
    try:
        for step in scenario.steps:
            on_step(step, None)
            results.append(_run_step(step, run))
            on_step(step, results[-1])
            if not results[-1].ok:
                break
    finally:
        restored = _run_step(Step("Restore the lab.", action=scenario.cleanup), run)
    if not restored.ok:
        results.append(restored)
        on_step(Step(restored.title), restored)
    return ScenarioResult(scenario, tuple(results), tuple(run.marks))


def _run_step(step: Step, run: ScenarioContext) -> StepResult:
    at, fault, skipped = time.time(), "", ""
    evidence: list[Evidence] = []
    try:
        step.action(run)
        evidence.extend(check(run) for check in step.checks)
    except StepSkipped as reason:
        skipped = str(reason)
    except (CheckPending, CheckFailed) as seen:
        fault = str(seen)
    except Exception as error:  # noqa: BLE001 - a bug or a crashed lab: the report shows it
        fault = "".join(traceback.format_exception_only(error)).strip()
    return StepResult(step.title, at, time.time(), tuple(evidence), fault, skipped)
