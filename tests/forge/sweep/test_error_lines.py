"""The log lines that a broken row shows."""

import pytest

from forge.sweep.error_lines import last_errors

TRACEBACK = ["Traceback:", '  File "errors.py", line 1', "    raise Error(x)", "ConnectionError: closed"]
SERVED = ['"GET /" 500', '"GET /" 500']


@pytest.mark.parametrize(
    ("logs", "down", "expected"),
    [
        ({"worker": TRACEBACK, "web": ["error: slow"]}, {"worker"}, ["worker | ConnectionError: closed"]),
        ({"web": [*TRACEBACK, *SERVED] * 9, "db": ["ready"]}, (), ["web | ConnectionError: closed"]),
        ({"worker": ["a", "b", "", "c", "bye"]}, {"worker"}, ["worker | b", "worker | c", "worker | bye"]),
        ({"worker": ["error: old", "bye"]}, {"worker"}, ["worker | error: old", "worker | bye"]),
        ({"web": ["09:59 error", "10:00 error"]}, (), ["web | 10:00 error"]),
        ({"worker": [""]}, {"worker"}, []),
    ],
    ids=[
        "only a service that is down is quoted",
        "a running service's repeated error is quoted once",
        "without an error the last lines are quoted",
        "the last line follows an earlier error",
        "lines that differ only in their times count as one",
        "a silent service has no lines",
    ],
)
def test_the_last_errors(logs, down, expected):
    assert last_errors(logs, down) == expected
