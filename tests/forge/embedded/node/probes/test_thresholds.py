"""Probe success and failure thresholds."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.embedded.node.probes.thresholds import (
    ProbeKind,
    ProbeSettings,
    initial_state,
    record_result,
    rule,
    wait_s,
)

RULE = ProbeSettings(delay_s=0, period_s=10, timeout_s=1, successes=1, failures=3)


def results(kind: ProbeKind, answers: str, law: ProbeSettings = RULE, every_s: float = 10.0) -> str:
    """Return the probe's state after each result: `+` for passing, `-` for failing."""
    standing, said = initial_state(kind), ""
    for index, answer in enumerate(answers):
        standing = record_result(standing, law, 100 + index * every_s, ok=answer == "+")
        said += "+" if standing.passed else "-"
    return said


@pytest.mark.parametrize(
    ("kind", "answers", "expected"),
    [
        pytest.param(
            ProbeKind.READINESS,
            "--+--+---+",
            "--+++++" + "+" + "-" + "+",
            id="ready until three failures in a row",
        ),
        pytest.param(ProbeKind.LIVENESS, "--+---", "+++++-", id="alive until three failures in a row"),
        pytest.param(ProbeKind.STARTUP, "-----+", "-----+", id="not started before the first success"),
    ],
)
def test_results_follow_the_thresholds(kind: ProbeKind, answers: str, expected: str) -> None:
    assert results(kind, answers) == expected


def test_the_success_threshold_needs_consecutive_successes() -> None:
    assert (
        results(ProbeKind.READINESS, "+-++-+", ProbeSettings(0, 10, 1, successes=2, failures=1)) == "---+--"
    )


def test_early_failures_do_not_count_against_a_container() -> None:
    standing = initial_state(ProbeKind.STARTUP)
    for index in range(40):
        standing = record_result(standing, RULE, 100 + index * 0.5, ok=False)
        assert not standing.failed
    assert standing.row == 2


@pytest.mark.slow
@given(st.lists(st.floats(0.01, 30), max_size=40))
def test_a_startup_fails_only_after_its_periods(gaps: list[float]) -> None:
    standing, now, begun = initial_state(ProbeKind.STARTUP), 50.0, 50.0
    for gap in gaps:
        standing = record_result(standing, RULE, now, ok=False)
        if standing.failed:
            assert now - begun >= RULE.period_s * (RULE.failures - 1)
            return
        now += gap


def test_probes_run_quickly_at_first_then_once_per_period() -> None:
    standing = initial_state(ProbeKind.READINESS)
    waits = []
    for index in range(12):
        waits.append(wait_s(standing, RULE))
        standing = record_result(standing, RULE, 100 + index, ok=False)
    assert waits == sorted(waits)
    assert waits[0] < 0.1
    assert waits[-1] <= 1.0
    assert wait_s(record_result(standing, RULE, 200, ok=True), RULE) == 10


def test_omitted_probe_fields_use_kubernetes_defaults() -> None:
    assert rule({}) == ProbeSettings(0, 10, 1, 1, 3)
