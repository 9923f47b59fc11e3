"""A scenario stops at the first failed step, keeps its evidence and always cleans up."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.lab.grid_lab import GridLab
from e2e.runner.scenario import (
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    StepResult,
    StepSkipped,
    eventually,
    run_scenario,
)

LAB = GridLab(Path("forge.yaml"))


def shown(run: ScenarioContext) -> Evidence:
    return Evidence("it holds", "yes")


def told(scenario: Scenario) -> tuple[list[str], list[StepResult], ScenarioContext]:
    """Record step titles as they start, and each step's outcome."""
    begun: list[str] = []
    ended: list[StepResult] = []
    run = ScenarioContext(LAB)

    def on_step(step: Step, done: StepResult | None) -> None:
        if done is None:
            begun.append(step.title)
        else:
            ended.append(done)

    run_scenario(scenario, run, on_step)
    return begun, ended, run


def read_a_key(run: ScenarioContext) -> None:
    run.lab.api_key()


def fails(run: ScenarioContext) -> Evidence:
    raise CheckPending("something else is seen")


def test_steps_run_in_order_and_record_evidence() -> None:
    begun, ended, _ = told(Scenario("s", "i", (Step("a", (shown,)), Step("b", (shown, shown)))))
    assert begun == ["a", "b"]
    assert [len(done.evidence) for done in ended] == [1, 2]
    assert all(done.ok for done in ended)


@pytest.mark.parametrize(
    ("step", "fault"),
    [
        pytest.param(Step("b", (shown, fails)), "something else is seen", id="a show does not hold"),
        pytest.param(Step("b", action=lambda run: run.recall("x")), "no earlier step remembered 'x'", id="a broken precondition"),
        pytest.param(Step("b", action=read_a_key), "demo-api-key cannot be read", id="the lab fell over"),
    ],
)  # fmt: skip
def test_the_first_failure_stops_the_scenario_and_restores_the_lab(step: Step, fault: str) -> None:
    undone: list[ScenarioContext] = []
    begun, ended, run = told(Scenario("s", "i", (Step("a"), step, Step("c")), cleanup=undone.append))
    assert begun == ["a", "b"]
    assert fault in ended[-1].fault
    assert undone == [run]


def test_evidence_from_before_a_failure_is_kept() -> None:
    _, ended, _ = told(Scenario("s", "i", (Step("a", (shown, fails)),)))
    assert [e.claim for e in ended[0].evidence] == ["it holds"]


def test_a_failed_restore_fails_the_scenario() -> None:
    def cleanup(run: ScenarioContext) -> None:
        raise CheckPending("it does not come back")

    outcome = run_scenario(
        Scenario("s", "i", (Step("a"),), cleanup=cleanup), ScenarioContext(LAB), lambda *_: None
    )
    assert not outcome.ok
    assert outcome.steps[-1].fault == "it does not come back"


def test_an_unsupported_step_is_skipped_by_name() -> None:
    outcome = run_scenario(
        Scenario("s", "i", (Step("a"),), skip_reason=lambda _: "no engine"),
        ScenarioContext(LAB),
        lambda *_: None,
    )
    assert (outcome.skipped, outcome.steps) == ("no engine", ())


def test_eventually_polls_until_the_condition_holds() -> None:
    looks: Iterator[CheckPending | Evidence] = iter(
        [CheckPending("no"), CheckPending("not yet"), Evidence("it holds", "now")]
    )

    def show(run: ScenarioContext) -> Evidence:
        seen = next(looks)
        if isinstance(seen, CheckPending):
            raise seen
        return seen

    assert eventually(show, 30)(ScenarioContext(LAB)).seen == "now"


def test_eventually_reports_the_last_observation() -> None:
    with pytest.raises(CheckPending, match=r"something else is seen \(for 0 s\)"):
        eventually(fails, 0)(ScenarioContext(LAB))


def test_eventually_ends_with_the_run() -> None:
    run = ScenarioContext(LAB)
    run.cancel.set()
    with pytest.raises(CheckFailed, match="stopped"):
        eventually(fails, 30)(run)


def test_a_skipped_step_keeps_its_evidence_and_the_scenario_continues():
    def skip(run):
        raise StepSkipped("not on this runtime")

    begun, ended, _ = told(Scenario("s", "i", (Step("a", (shown, skip)), Step("b"))))
    assert begun == ["a", "b"]
    assert (ended[0].skipped, len(ended[0].evidence)) == ("not on this runtime", 1)
