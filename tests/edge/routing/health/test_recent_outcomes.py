"""Which results count as a candidate's failures, and when they stop counting."""

import pytest

from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.recent_outcomes import RecentOutcomes
from edge.routing.health.server_health import Result
from grid.contract.overlay import Admission, Candidate

EAST, WEST = (
    Candidate(
        kind="inference_model",
        name="m",
        site=site,
        cluster=site,
        stable_id=site,
        fresh=True,
        admission=Admission.NEW_AND_EXISTING,
        rank=0,
    )
    for site in ("east", "west")
)
OK = (Result.SUCCESS, "", False)
KEY = (Result.UNAUTHORIZED, "status 401", True)
BAD = (Result.REFUSED, "status 400", False)


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        pytest.param([OK, KEY, KEY], (False, 2, "status 401"), id="failures in a row"),
        pytest.param([(Result.REFUSED, "status 404", False)], (False, 1, "status 404"), id="never found"),
        pytest.param([BAD], (False, 0, "status 400"), id="a bad first request"),
        pytest.param(
            [(Result.REFUSED, "status 400", True)] * 5, (False, 0, "status 400"), id="many bad ones"
        ),
        pytest.param([KEY, OK], (True, 0, ""), id="an answer ends them"),
        pytest.param([OK, BAD], (True, 0, "status 400"), id="a bad request is no failure"),
        pytest.param(
            [BAD, (Result.REFUSED, "status 404", True)],
            (False, 1, "status 404"),
            id="unless believed no more",
        ),
        pytest.param([OK, (Result.ABANDONED, "", False)], (True, 0, ""), id="a client leaves"),
        pytest.param(
            [KEY, (Result.CIRCUIT_OPEN, "open", True)], (False, 2, "status 401"), id="an open circuit"
        ),
    ],
)
def test_the_latest_requests_decide(results, expected):
    outcomes = RecentOutcomes()
    for result, cause, is_troubled in results:
        if result is Result.SUCCESS:
            outcomes.note_answer("east", 0.0)
        else:
            outcomes.note_no_answer("east", result, cause, 0.0, 0.0, is_troubled=is_troubled)
    (found,) = outcomes.report([EAST, WEST], {}, HealthRegistry(), 0.0)
    assert (found.answered, found.failures, found.cause) == expected


@pytest.mark.parametrize(
    ("listed_at", "west_answers", "now", "failures"),
    [
        pytest.param(1.0, False, 9999.0, 1, id="age alone changes nothing"),
        pytest.param(20.0, False, 21.0, 0, id="Grid saw it come back"),
        pytest.param(1.0, True, 21.0, 1, id="recent, although another answers"),
        pytest.param(1.0, True, 99.0, 0, id="old, and another answers"),
    ],
)
def test_a_failure_counts_until_it_is_outdated(listed_at, west_answers, now, failures):
    outcomes = RecentOutcomes()
    outcomes.note_no_answer("east", Result.ERROR, "status 500", 10.0, 1.0, is_troubled=False)
    if west_answers:
        outcomes.note_answer("west", 11.0)
    found = outcomes.report([EAST, WEST], {"east": listed_at}, HealthRegistry(), now)[0]
    assert (found.answered, found.failures) == (False, failures)
