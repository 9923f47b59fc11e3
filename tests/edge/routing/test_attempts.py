"""A request is tried a bounded number of times, within a bounded time."""

import pytest

from edge.routing.attempts import AttemptBudget


@pytest.mark.parametrize(
    ("attempts", "now", "expected"),
    [
        pytest.param(AttemptBudget(), 0, True, id="the first"),
        pytest.param(AttemptBudget().failed("a").failed("b"), 0, True, id="the third"),
        pytest.param(AttemptBudget().failed("a").failed("b").failed("c"), 0, False, id="a fourth"),
        pytest.param(
            AttemptBudget(max_attempts=1).failed("a"), 0, False, id="no second one where one is all"
        ),
        pytest.param(AttemptBudget(until=10), 9.9, True, id="within its time"),
        pytest.param(AttemptBudget(until=10), 10, False, id="past its time"),
    ],
)
def test_whether_another_candidate_may_be_tried(attempts: AttemptBudget, now: float, expected: bool) -> None:
    assert attempts.may_try(now) is expected


def test_failures_are_recorded_in_order_and_other_fields_are_kept() -> None:
    first = AttemptBudget(max_attempts=5, until=9)
    assert first.failed("a").failed("b") == AttemptBudget(("a", "b"), 5, 9)
    assert first.tried == ()
