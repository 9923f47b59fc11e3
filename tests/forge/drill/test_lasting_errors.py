"""Which errors in a caller's log show that it has not recovered."""

import pytest

from forge.drill.lasting_errors import UsualErrors, may_go_on, still_fails
from forge.fault_run.error_lines import ServiceLog, closing_connection_error


@pytest.mark.parametrize(
    ("times", "now", "waits", "fails"),
    [
        pytest.param([1, 2, 3], 11, False, False, id="errors only before its return"),
        pytest.param([10.5], 12, True, False, id="one error just now"),
        pytest.param([10.5, 10.6, 10.7], 12, True, False, id="one failure with several lines"),
        pytest.param([11, 12, 13], 19, False, False, id="a few errors that have stopped"),
        pytest.param(range(1, 40), 40, True, True, id="an error each second"),
        pytest.param([0, 11], 20, True, False, id="a slow consumer's next attempt is still to come"),
        pytest.param([0, 11, 22, 33], 40, True, True, id="a slow consumer fails each time"),
        pytest.param([11, 12, 14, 18, 26], 41, True, True, id="it backs off"),
    ],
)
def test_errors_around_a_return_at_10_s(times, now, waits, fails):
    assert (may_go_on(times, 10, now), still_fails(times, 10, now)) == (waits, fails)


def log(lines):
    return ServiceLog(list(lines.values()), times=list(lines))


@pytest.mark.parametrize(
    ("earlier", "expected"),
    [
        pytest.param({102: "handled a job"}, [120, 121], id="it logged no error"),
        pytest.param({102: "ERROR anything"}, [], id="it logged one in the baseline"),
        pytest.param(
            {50: "NOGROUP", 51: "NOGROUP", 90: "NOGROUP", 91: "NOGROUP"}, [120, 121], id="old errors"
        ),
        pytest.param(
            {60: "export 1f3 failed", 90: "export 2a7 failed"}, [120], id="one comes twice a minute"
        ),
    ],
)
def test_which_errors_are_new(earlier, expected):
    usual = UsualErrors({"worker": log(earlier)}, baseline=(100, 107))
    later = log({119: "polled", 120: "NOGROUP", 121: "export 3c9 failed"})
    assert usual.times_of_others("worker", later) == expected


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (["Could not connect to Redis at redis:6379: Connection refused"], True),
        (["Error: Server closed the connection", ""], True),
        (["Error: read ECONNRESET", "    at TCP.onStreamRead (node:internal:217:20)"], True),
        (["redis.exceptions.ConnectionError: Error -2 connecting to redis:6379."], True),
        (["Connection refused", "connected"], False),
        (["KeyError: 'order'"], False),
        ([], False),
    ],
)
def test_a_log_that_ends_with_a_connection_error(lines, expected):
    assert bool(closing_connection_error({"worker": ServiceLog(lines)}, ["worker"])) == expected
