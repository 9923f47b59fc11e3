"""Each exit of a service is reported once to those who follow its log."""

from dataclasses import replace
from itertools import pairwise

import pytest

from forge.plan.details import Detail, Mark
from forge.plan.readiness.exits import exits
from forge.plan.values import Key, Observed, Phase

RUNNING = Observed(Key("service", "a"), None, None, Phase.RUNNING, id="1", started_at=1.0)
FAILED = replace(RUNNING, phase=Phase.FAILED, exit_code=3)
WAITING = replace(FAILED, phase=Phase.STARTING)
RESTARTED = replace(RUNNING, restarts=1, exit_code=3, started_at=2.0)


@pytest.mark.parametrize(
    ("looks", "expected"),
    [
        pytest.param([RUNNING, FAILED, FAILED], ["exited with 3"], id="a crash"),
        pytest.param(
            [RUNNING, replace(FAILED, phase=Phase.COMPLETED, exit_code=0)], ["exited with 0"], id="a job"
        ),
        pytest.param([RUNNING, RESTARTED], ["exited with 3, and was restarted"], id="a quick restart"),
        pytest.param(
            [RUNNING, WAITING, RESTARTED], ["exited with 3, and will be restarted"], id="a slow restart"
        ),
        pytest.param([FAILED, replace(FAILED, started_at=2.0)], ["exited with 3"], id="an unseen second run"),
        pytest.param(
            [RUNNING, replace(RUNNING, phase=Phase.STOPPED, detail=Detail(Mark.PAUSED))],
            [],
            id="a pause",
        ),
        pytest.param([RUNNING, replace(RUNNING, id="2")], [], id="a replacement"),
    ],
)
def test_the_lines_for_a_history(looks, expected):
    lines = []
    for before, after in pairwise(looks):
        lines += exits({"a": before}, {"a": after}).values()
    assert lines == expected
