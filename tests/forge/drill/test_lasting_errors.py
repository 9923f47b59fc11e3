"""Which errors in a caller's log show that it has not recovered."""

import pytest

from forge.drill.lasting_errors import UsualErrors, may_go_on, still_fails
from forge.fault_run.error_lines import ServiceLog, closing_connection_error, last_error, timed_errors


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
        pytest.param({102: "ERROR anything"}, [120, 121], id="it logged another in the baseline"),
        pytest.param({102: "export 1f3 failed"}, [120], id="it logged one of them in the baseline"),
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


def test_the_error_that_is_shown_is_a_new_one():
    usual = UsualErrors({"worker": log({102: "export failed"})}, baseline=(100, 107))
    logs = {"worker": log({120: "NOGROUP", 121: "export failed"})}
    assert last_error(logs, ["worker"], usual.is_new) == ["worker | NOGROUP"]


@pytest.mark.parametrize(
    ("line", "is_error"),
    [
        ("tick processed=0 errors=0 failed=0", False),
        ('{"error_count": 0, "error":null}', False),
        ("done: 3, errors: 0", False),
        ("5 sent, 0 failed, 0 errors", False),
        ("tick errors=0 failed=2", True),
        ("error_rate=0.5", True),
        ("10 errors", True),
        ("ERROR NOGROUP errors=0", True),
        ("worker 0 failed", True),
        ("read failed: 0 bytes", True),
    ],
)
def test_a_counter_at_zero_is_no_error(line, is_error):
    assert bool(timed_errors(log({1: line}))) == is_error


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
