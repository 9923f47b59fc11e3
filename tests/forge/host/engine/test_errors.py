"""Classifying, shortening and redacting engine errors."""

import pytest

from forge.host.engine import EngineError, errors
from forge.host.engine.labels import resource_labels
from forge.plan.resources import Secret
from forge.plan.values import Key, Owner


@pytest.mark.parametrize(
    ("message", "words"),
    [
        pytest.param(
            "failed to create shim task: OCI runtime create failed: runc create failed: unable to start "
            'container process: exec: "nosuch": executable file not found in $PATH: unknown',
            '"nosuch": executable file not found in $PATH',
            id="Docker 20: no such program",
        ),
        pytest.param(
            "failed to create task for container: failed to create shim task: OCI runtime create failed: runc "
            'create failed: unable to start container process: exec: "nosuch": executable file not found '
            "in $PATH: unknown",
            '"nosuch": executable file not found in $PATH',
            id="Docker 24: no such program",
        ),
        pytest.param(
            "driver failed programming external connectivity on endpoint lab-web (9f86d081884c7d65): Error "
            "starting userland proxy: listen tcp4 127.0.0.1:80: bind: address already in use",
            "listen tcp4 127.0.0.1:80: bind: address already in use",
            id="a port that is held",
        ),
        pytest.param("network lab-net not found", "network lab-net not found", id="nothing to take away"),
        pytest.param("exec: ", "exec: ", id="nothing would be left"),
    ],
)
def test_error_wrappers_are_stripped(message: str, words: str) -> None:
    assert EngineError(message).reason == words


@pytest.mark.parametrize(
    ("found", "why"),
    [
        pytest.param(None, "it exists and belongs to no environment", id="nobody's"),
        pytest.param(
            resource_labels(Key("service", "web"), Owner("other", "22"), "f"),
            "it exists and belongs to environment 'other'",
            id="another environment's",
        ),
    ],
)
def test_an_ownership_error_names_the_owner(found: dict[str, str] | None, why: str) -> None:
    refused = errors.name_conflict("docker", "container", "lab-web", found)
    assert (refused.exit_code, refused.why, refused.changed) == (8, why, False)


@pytest.mark.parametrize(("message", "is_transient"), [("no", False), ("503 Service Unavailable", True)])
def test_only_transient_errors_are_retried(message: str, is_transient: bool) -> None:
    failed = errors.operation_failed("cannot", EngineError(f"Error response from daemon: {message}\n"))
    assert (failed.why, failed.is_transient) == (message, is_transient)


@pytest.mark.parametrize(
    ("stderr", "not_found"),
    [
        ("Error response from daemon: No such container: a\nError: No such container: b", True),
        ("Error response from daemon: network n not found\nexit status 1", True),
        ("WARNING: Error loading config file\nError: a: image not known", True),
        ("Error: No such container: a\nerror during connect: EOF", False),
        ("executable file not found in $PATH", False),
        ("", False),
    ],
)
def test_not_found_means_that_nothing_else_failed(stderr: str, not_found: bool) -> None:
    assert EngineError(stderr).not_found is not_found


def test_secrets_are_redacted() -> None:
    assert errors.redact("1 bad: hush-more", map(Secret, ("1", "hush", "hush-more"))) == "1 bad: ***"
