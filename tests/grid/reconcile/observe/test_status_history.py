"""Reads that reach a gateway's replicas in turn give one steady status."""

from msgspec.structs import replace

from grid.contract.status import NotReady, Outcome
from grid.reconcile.observe.status_history import StatusHistory
from tests.grid.contract.test_status import STATUS

READY = replace(STATUS, ready=True, not_ready=(), outcomes=())
FAILED = Outcome(candidate="a", at=2.0, failures=1, cause="status 401")
ANSWERED = Outcome(candidate="a", at=1.0, answered=True)


def test_a_gateway_serves_while_some_replica_is_ready():
    history = StatusHistory()
    draining = replace(READY, ready=False, not_ready=(NotReady.DRAINING,))
    found = [history.add(read, 0.0) for read in (READY, None, draining, None, None, None)]
    assert found == [READY, READY, READY, draining, draining, None]


def test_the_newest_outcome_counts_while_a_replica_reports_it():
    history = StatusHistory()
    history.add(replace(READY, outcomes=(FAILED,)), 0.0)
    other = replace(READY, outcomes=(ANSWERED,))
    assert history.add(other, 59.0).outcomes == (FAILED,)
    assert history.add(other, 61.0).outcomes == (ANSWERED,)
