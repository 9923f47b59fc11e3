"""Health phases change only after consecutive probe results."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.scoring.health import (
    HealthState,
    HealthThresholds,
    ProbeResult,
    ProviderPhase,
    initial_health,
    record_probe,
)

DEFAULT = HealthThresholds()
LETTERS = {".": ProbeResult.OK, "e": ProbeResult.ERROR, "x": ProbeResult.NO_ANSWER}
SETTLED = {
    ProviderPhase.AVAILABLE: "..",
    ProviderPhase.DEGRADED: "eee",
    ProviderPhase.UNAVAILABLE: "xxx",
    ProviderPhase.PENDING: "",
}


def after(verdicts: str, thresholds: HealthThresholds = DEFAULT) -> HealthState:
    health = initial_health(0.0)
    for at, letter in enumerate(verdicts, 1):
        health = record_probe(health, LETTERS[letter], thresholds, float(at))
    return health


@pytest.mark.parametrize(
    ("verdicts", "phase", "since"),
    [
        pytest.param("", ProviderPhase.PENDING, 0, id="nothing probed"),
        pytest.param(".", ProviderPhase.PENDING, 0, id="one success is not yet health"),
        pytest.param("..", ProviderPhase.AVAILABLE, 2, id="two are"),
        pytest.param("....", ProviderPhase.AVAILABLE, 2, id="it keeps the time it began"),
        pytest.param("..xx", ProviderPhase.AVAILABLE, 2, id="two failures are not yet an outage"),
        pytest.param("..xxx", ProviderPhase.UNAVAILABLE, 5, id="three are"),
        pytest.param("..xx.xx", ProviderPhase.AVAILABLE, 2, id="a success between starts the count again"),
        pytest.param("..eee", ProviderPhase.DEGRADED, 5, id="errors degrade"),
        pytest.param("..xxe", ProviderPhase.DEGRADED, 5, id="the last of the streak names it"),
        pytest.param("..eeexx", ProviderPhase.DEGRADED, 5, id="two worse ones are not yet worse"),
        pytest.param("..eeexxx", ProviderPhase.UNAVAILABLE, 8, id="from bad to worse"),
        pytest.param("xxx.", ProviderPhase.UNAVAILABLE, 3, id="one success does not recover"),
        pytest.param("xxx.x.", ProviderPhase.UNAVAILABLE, 3, id="nor two with a failure between"),
        pytest.param("xxx..", ProviderPhase.AVAILABLE, 5, id="two in a row do"),
    ],
)
def test_health(verdicts: str, phase: ProviderPhase, since: float) -> None:
    assert (after(verdicts).phase, after(verdicts).since) == (phase, since)


def test_thresholds_are_honoured() -> None:
    assert after("x", HealthThresholds(failures=1)).phase is ProviderPhase.UNAVAILABLE
    assert after(".", HealthThresholds(successes=1)).phase is ProviderPhase.AVAILABLE


@given(
    st.sampled_from(ProviderPhase).filter(lambda phase: phase is not ProviderPhase.PENDING),
    st.sampled_from(list(LETTERS)),
    st.integers(0, 6),
)
def test_one_outlier_does_not_change_health(phase: ProviderPhase, odd: str, place: int) -> None:
    """A single outlier in a steady series of probe results never changes the phase."""
    steady = SETTLED[phase]
    row = steady + steady[0] * place + odd + steady[0] * 4
    assert {after(row[:end]).phase for end in range(len(steady), len(row) + 1)} == {phase}
