"""The log lines that a broken row shows. The files in `logs` are the output of real programs."""

from pathlib import Path

import pytest

from forge.fault_run.error_lines import ServiceLog, erring_services, error_lines

REAL_LOGS = {
    "flask": ["redis.exceptions.ConnectionError: Error 111 connecting to 127.0.0.1:1. Connection refused."],
    "node-socket": ["Error: connect ECONNREFUSED 127.0.0.1:1"],
    "node-throw": ["Error: Connection terminated unexpectedly"],
    "go": ["panic: dial tcp 127.0.0.1:1: connect: connection refused"],
    "java": [
        'Exception in thread "main" java.lang.IllegalStateException: the pool has no connection',
        "Caused by: java.net.ConnectException: Connection refused",
    ],
}
TRACEBACK = [
    "Traceback (most recent call last):",
    '  File "errors.py"',
    "    raise Error(x)",
    "db.Gone: closed",
]


@pytest.mark.parametrize("has_exited", [True, False])
@pytest.mark.parametrize("program", REAL_LOGS)
def test_a_real_log_gives_the_error_itself(program, has_exited):
    lines = (Path(__file__).parent / "logs" / f"{program}.txt").read_text().splitlines()
    found = error_lines({"app": ServiceLog(lines * 2)}, ["app"] if has_exited else [], [])
    assert found == [f"app | {line}" for line in REAL_LOGS[program]]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        pytest.param(["error: first", *TRACEBACK], ["db.Gone: closed"], id="its last error"),
        pytest.param(
            [*TRACEBACK, "[ERROR] Worker failed"],
            ["db.Gone: closed", "[ERROR] Worker failed"],
            id="a supervisor's",
        ),
        pytest.param(["a", "b", "", "c", "bye"], ["b", "c", "bye"], id="without an error, the last lines"),
        pytest.param(["error: old", "bye"], ["error: old", "bye"], id="words of its own"),
        pytest.param(["\x1b[31mError: closed\x1b[0m"], ["Error: closed"], id="colours"),
        pytest.param([""], [], id="silence"),
    ],
)
def test_a_service_that_has_exited(lines, expected):
    logs = {"worker": ServiceLog(lines), "web": ServiceLog(["error: slow"])}
    assert error_lines(logs, ["worker"], []) == [f"worker | {line}" for line in expected]


@pytest.mark.parametrize(
    ("restored_at", "expected"),
    [(1, "error: already closed"), (3, "error: later")],
    ids=["its first error after the restore", "or else its last"],
)
def test_a_service_that_runs(restored_at, expected):
    logs = {"web": ServiceLog(["error: lost", "error: already closed", "error: later"], restored_at)}
    assert error_lines(logs, [], []) == [f"web | {expected}"]
    assert erring_services(logs) == (["web"] if restored_at < 3 else [])


def test_the_target_is_quoted_only_if_nobody_else_has_an_error():
    logs = {"db": ServiceLog(["WARNING a save may fail"]), "web": ServiceLog(["error: closed"])}
    assert error_lines(logs, [], [], "db") == ["web | error: closed"]
    assert error_lines(logs | {"web": ServiceLog(["ok"])}, [], [], "db") == ["db | WARNING a save may fail"]
