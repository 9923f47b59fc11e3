"""When a drill takes its requests for queued."""

import pytest

from forge.drill.baseline import calls_made, has_slowed_down, is_overdue
from forge.drill.steady import Sample
from forge.plan.faults.calls import Call, CallActivity, CallSnapshot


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


@pytest.mark.parametrize(
    ("looks", "is_kept"),
    [
        pytest.param([(3, ()), (3, ()), (3, ())], False, id="only during the start-up"),
        pytest.param([(3, ()), (3, ()), (4, ())], True, id="a short call"),
        pytest.param([(3, (1,)), (3, (1,)), (3, (1,))], True, id="an idle connection"),
        pytest.param([(0, ()), (0, (1,)), (0, ())], True, id="a connection whose packets are not counted"),
    ],
)
def test_the_baseline_has_only_the_calls_since_its_first_sample(looks, is_kept):
    call = Call("web", "db", 80)
    samples = [Sample(0, CallSnapshot({call: CallActivity(frozenset(ports), sent)})) for sent, ports in looks]
    assert (call in calls_made(samples).calls) == is_kept
