"""A condition keeps its lastTransitionTime while its status is unchanged."""

from grid.crd.base import Condition
from grid.crd.conditions import MAX_MESSAGE, ConditionUpdate, conditions

NOW = 1_784_980_800.9
BEFORE = Condition(type="Ready", status="True", reason="Old", last_transition_time="2026-01-01T00:00:00Z")


def times(fact: ConditionUpdate) -> str:
    (found,) = conditions([fact], [BEFORE], 3, NOW)
    return str(found["lastTransitionTime"])


def test_an_unchanged_status_keeps_its_transition_time() -> None:
    assert times(ConditionUpdate("Ready", True, "New")) == "2026-01-01T00:00:00Z"


def test_a_changed_status_gets_the_current_time_in_whole_seconds() -> None:
    assert times(ConditionUpdate("Ready", False, "New")) == "2026-07-25T12:00:00Z"
    assert times(ConditionUpdate("Ready", None, "New")) == "2026-07-25T12:00:00Z"
    assert times(ConditionUpdate("Other", True, "New")) == "2026-07-25T12:00:00Z"


def test_a_long_message_is_cut() -> None:
    (found,) = conditions([ConditionUpdate("Ready", True, "Old", "x" * 5000)], [], 1, NOW)
    assert len(str(found["message"])) == MAX_MESSAGE


def test_a_condition_that_is_no_longer_reported_is_removed() -> None:
    assert conditions([], [BEFORE], 1, NOW) == []
