"""How long a crashing program may wait for what it lacks."""

import pytest

from forge.plan.readiness.patience import Clock, Decision, Expectation, decide, may_still_start
from forge.plan.readiness.states import Cause, Verdict


@pytest.mark.parametrize(
    ("is_slow", "repair_s", "timeout_at", "decision"),
    [
        (False, 0, 200, Decision.FAIL_UNLESS_OTHERS_START),
        (True, 0, 200, Decision.WAIT),
        (False, 30, 200, Decision.WAIT),
        (False, 30, 105, Decision.FAIL),
    ],
)
def test_a_crash_beside_a_new_database(is_slow, repair_s, timeout_at, decision):
    verdict = Verdict(Cause.KEEPS_EXITING, started_at=105, is_slow_crash=is_slow)
    clock = Clock(110, 100, timeout_at, quiet_at=100, other_started_at=100)
    assert decide(verdict, Expectation(repair_s=repair_s), clock) is decision


def test_which_programs_may_still_start():
    def hopeful(cause):
        return {decision for decision in Decision if may_still_start(Verdict(cause), decision)}

    assert hopeful(Cause.CREATING) == {Decision.WAIT, Decision.GIVE_UP}
    assert hopeful(Cause.STARTING) == {Decision.WAIT}
