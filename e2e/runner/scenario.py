"""A scenario as a value: an intent, and steps that each do something and then show that it came true.

    Scenario(name, intent, steps)      intent: the one obligation it proves
    Step(title, act, shows)            act changes the lab, shows check the result
    a show                             looks once and gives Evidence, or raises NotYet
    eventually(show, within_s)         the same, looked at until it holds; never a sleep for its own sake

The transcript keeps every piece of evidence with the instant at which it was seen.
"""

from __future__ import annotations

import secrets
import threading
import time
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from e2e.bounds import Bound, LabTimings, default_bound
from e2e.lab.grid_lab import Lab, LabMissing
from e2e.lab.kube import KubeRefused
from e2e.runner.observations import Kill, Mark, Noted, Timing
from grid.contract.status import StatusRejected

_POLL_S = 0.1
_OVERTIME_S = 10.0
"""How long to keep waiting past a bound, so that the report can say by how much it was missed."""


class NotYet(Exception):
    """What should be seen is not to be seen now. The text says what is seen instead."""


class Skipped(Exception):
    """This runtime cannot show what the step checks. The scenario continues."""


class Broken(Exception):
    """A precondition does not hold: the step proves nothing, and so nothing after it does."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """claim: what was to be shown. seen: what was seen, in one line. facts: for programs; no secret is
    among them. within_s: how long it took to come true, from the start of its step's looking."""

    claim: str
    seen: str
    facts: Mapping[str, Any] = field(default_factory=dict)
    within_s: float = 0.0


Show = Callable[["Run"], Evidence]
Act = Callable[["Run"], None]


def _nothing(_: Run) -> None:
    """A step that only looks."""


@dataclass(frozen=True, slots=True)
class Step:
    """act: what is done. shows: what must then be seen, in order."""

    title: str
    shows: tuple[Show, ...] = ()
    act: Act = _nothing


@dataclass(frozen=True, slots=True)
class Scenario:
    """intent: one sentence, the obligation. undo: puts the lab back, whatever happened. needs: says why
    the scenario cannot hold on this lab, None where it can."""

    name: str
    intent: str
    steps: tuple[Step, ...]
    undo: Act = _nothing
    needs: Callable[[Lab], str | None] = lambda _: None


@dataclass(frozen=True, slots=True)
class Done:
    """How a step went. at, ended_at: Unix seconds. fault: what failed, empty where nothing did.
    skipped: why this runtime cannot show it."""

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
class Played:
    """How a scenario went. skipped: why it could not hold here, empty where it was played.
    verdicts: the checks of the whole run, on background traffic and measured times."""

    scenario: Scenario
    steps: tuple[Done, ...]
    marks: tuple[Mark, ...] = ()
    skipped: str = ""
    verdicts: tuple[Done, ...] = ()

    @property
    def results(self) -> tuple[Done, ...]:
        return (*self.steps, *self.verdicts)

    @property
    def not_played(self) -> tuple[Step, ...]:
        titles = {step.title for step in self.steps}
        return tuple(step for step in self.scenario.steps if step.title not in titles)

    @property
    def ok(self) -> bool:
        return all(result.ok for result in self.results)


@dataclass
class Run:
    """The state of one run of a scenario.

    memory: what steps pass to each other. bounds: the user's overrides. timings: read by the first step.
    """

    lab: Lab
    memory: dict[str, Any] = field(default_factory=dict)
    marks: list[Mark] = field(default_factory=list)
    cancel: threading.Event = field(default_factory=threading.Event)
    bounds: Mapping[Bound, float] = field(default_factory=dict)
    timings: LabTimings | None = None
    revisions: list[Noted] = field(default_factory=list)
    kills: list[Kill] = field(default_factory=list)
    measured: list[Timing] = field(default_factory=list)
    id: str = field(default_factory=lambda: secrets.token_hex(4))

    def session_id(self, name: str) -> str:
        """Make a session name unique to this run: the edge remembers the bindings of earlier runs."""
        return f"{name}-{self.id}"

    def bound(self, name: Bound) -> float:
        return self.bounds.get(name) or default_bound(name, self.timings)

    def measure(self, name: Bound, seconds: float) -> None:
        self.measured.append(Timing(name, seconds, self.bound(name)))

    def configured(self) -> LabTimings:
        """Return the lab's configured times. Raises Broken before they were read."""
        if self.timings is None:
            raise Broken("no earlier step read the lab's timings")
        return self.timings

    def mark(self, lane: str, text: str, at: float | None = None) -> None:
        self.marks.append(Mark(time.time() if at is None else at, lane, text))

    def recall(self, name: str) -> Any:
        """What an earlier step remembered. Raises Broken where it did not."""
        if name not in self.memory:
            raise Broken(f"no earlier step remembered {name!r}")
        return self.memory[name]


def eventually(show: Show, within: float | Bound) -> Show:
    """Retry a check for some seconds, or until well past a bound; fail with what was seen last."""

    def look(run: Run) -> Evidence:
        begun = time.monotonic()
        within_s = run.bound(within) + _OVERTIME_S if isinstance(within, Bound) else within
        while True:
            try:
                found = show(run)
            except (NotYet, KubeRefused, LabMissing, StatusRejected) as seen:
                if time.monotonic() - begun >= within_s:
                    raise NotYet(f"{seen} (for {within_s:g} s)") from seen
            else:
                took = time.monotonic() - begun
                return Evidence(found.claim, found.seen, found.facts, took)
            if run.cancel.wait(_POLL_S):
                raise Broken("the run was stopped")

    return look


def play(scenario: Scenario, run: Run, tell: Callable[[Step, Done | None], None]) -> Played:
    """Plays the steps in order until one fails; undoes what was done, always. tell: before a step with
    None, after it with how it went."""
    reason = scenario.needs(run.lab)
    if reason:
        return Played(scenario, (), skipped=reason)
    done: list[Done] = []
    try:
        for step in scenario.steps:
            tell(step, None)
            done.append(_play(step, run))
            tell(step, done[-1])
            if not done[-1].ok:
                break
    finally:
        undone = _play(Step("Restore the lab.", act=scenario.undo), run)
    if not undone.ok:
        done.append(undone)
        tell(Step(undone.title), undone)
    return Played(scenario, tuple(done), tuple(run.marks))


def _play(step: Step, run: Run) -> Done:
    at, fault, skipped = time.time(), "", ""
    evidence: list[Evidence] = []
    try:
        step.act(run)
        evidence.extend(show(run) for show in step.shows)
    except Skipped as reason:
        skipped = str(reason)
    except (NotYet, Broken) as seen:
        fault = str(seen)
    except Exception as error:  # noqa: BLE001 - a bug or a lab that fell over: the report shows it
        fault = "".join(traceback.format_exception_only(error)).strip()
    return Done(step.title, at, time.time(), tuple(evidence), fault, skipped)
