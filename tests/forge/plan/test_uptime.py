"""A program without a probe counts as started once one run of it has lasted."""

import pytest

from forge.plan.uptime import MIN_UPTIME_S, Uptime


@pytest.mark.parametrize(
    ("runs", "passes"),
    [([0, 0], False), ([0, 0, 0], True), ([0, 0, 1], False), ([None] * 3, False), ([0, None, 1, 1, 1], True)],
)
def test_a_restart_starts_the_wait_again(runs, passes):
    uptime = Uptime()
    results = [uptime.has_stayed_up(run, index * MIN_UPTIME_S / 2) for index, run in enumerate(runs)]
    assert results[-1] == passes
