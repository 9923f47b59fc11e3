"""Which failed requests are the server's answer to the client, and not to a fault."""

import pytest

from forge.api import Request
from forge.fault_run.rejections import are_rate_limited, credentials_note


@pytest.mark.parametrize(
    ("details", "expected"),
    [
        (["status 429", "status 429"], True),
        (["exit code 22 curl: (22) The requested URL returned error: 429"], True),
        (["exit code 1 urllib.error.HTTPError: HTTP Error 429: Too Many Requests"], True),
        (["exit code 1 requests.exceptions.HTTPError: 429 Client Error: for url: http://web/"], True),
        (["status 429", "status 500"], False),
        (["exit code 1 order 429 is missing"], False),
        (["exit code 7 cannot connect to port 4290"], False),
        ([], False),
    ],
)
def test_a_rate_limit_needs_every_failure_to_be_a_429(details, expected):
    assert are_rate_limited([Request(0, 0, "RequestFailed", detail) for detail in details]) == expected


@pytest.mark.parametrize(
    ("status", "is_cured", "is_noted"), [(401, False, True), (401, True, False), (500, False, False)]
)
def test_credentials_are_suspected_after_a_401_that_no_restart_cured(status, is_cured, is_noted):
    note = credentials_note(f"5 of the last 5 requests fail: status {status}", is_cured=is_cured)
    assert ("may have expired" in note) == is_noted
