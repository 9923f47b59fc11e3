"""The workers' metrics and `/status` pages become one."""

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from edge.workers.merge import merge_families, merge_status
from edge.workers.messages import Family
from grid.contract.status import Outcome
from tests.grid.contract.test_status import STATUS


def test_the_newest_outcome_of_any_worker_counts_and_only_on_request():
    failed = Outcome(candidate="a", at=2.0, failures=1, cause="status 401")
    answered = Outcome(candidate="a", at=1.0, answered=True)
    statuses = [replace(STATUS, outcomes=(outcome,)) for outcome in (failed, answered)]
    assert merge_status(statuses, with_outcomes=True).outcomes == (failed,)
    assert merge_status(statuses).outcomes is UNSET


@pytest.mark.parametrize("values", [(0, 1), (1, 0)])
@pytest.mark.parametrize(
    ("name", "worst"),
    [
        ("praxis_ready", 0),
        ("praxis_store_up", 0),
        ("praxis_upstream_healthy_endpoints", 0),
        ("praxis_certificate_expiry_timestamp_seconds", 0),
        ("praxis_not_ready", 1),
        ("praxis_upstream_panic", 1),
    ],
)
def test_a_gauge_takes_the_value_of_the_worst_worker(name, worst, values):
    (merged,) = merge_families(Family(name, "", "gauge", [(name, (), value)]) for value in values)
    assert merged.samples == [(name, (), worst)]
