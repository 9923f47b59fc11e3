"""When a drill takes its requests for queued."""

import pytest

from forge.drill.baseline import has_slowed_down, is_overdue


@pytest.mark.parametrize(
    ("alone_s", "waited_s", "expected"),
    [(0.01, 0.3, False), (0.25, 1, True), (1.5, 2, False), (1.5, 3, True)],
)
def test_an_overdue_request(alone_s, waited_s, expected):
    assert is_overdue(waited_s, alone_s) == expected


@pytest.mark.parametrize(
    ("latencies", "expected"),
    [
        pytest.param([0.105 + 0.005 * number for number in range(65)], True, id="a queue that grows slowly"),
        pytest.param([0.105] * 60 + [0.5] * 5, False, id="one stall"),
        pytest.param([0.15] * 65, False, id="a little slower side by side"),
    ],
)
def test_a_slow_queue(latencies, expected):
    assert has_slowed_down(latencies, alone_s=0.105) == expected
