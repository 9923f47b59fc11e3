"""The workers' `/status` pages become one."""

from msgspec import UNSET
from msgspec.structs import replace

from edge.workers.merge import merge_status
from grid.contract.status import Outcome
from tests.grid.contract.test_status import STATUS


def test_the_newest_outcome_of_any_worker_counts_and_only_on_request():
    failed = Outcome(candidate="a", at=2.0, failures=1, cause="status 401")
    answered = Outcome(candidate="a", at=1.0, answered=True)
    statuses = [replace(STATUS, outcomes=(outcome,)) for outcome in (failed, answered)]
    assert merge_status(statuses, with_outcomes=True).outcomes == (failed,)
    assert merge_status(statuses).outcomes is UNSET
