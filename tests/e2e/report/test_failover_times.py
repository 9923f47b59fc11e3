"""Failover stages and percentiles computed from scenario records."""

from dataclasses import replace

import pytest

from e2e.lab.grid_lab import EAST
from e2e.report.failover_times import Percentiles, accept_delays, measure_failover
from e2e.runner.observations import SYNCED, ProviderKill
from e2e.runner.traffic import join_access_log
from forge.api import TimelineEvent
from tests.e2e.kit.records import BEGUN, loss, record, sent

FAULT = TimelineEvent(BEGUN + 1.0, "fault", "stop east")


def test_stage_times_add_up_to_the_total() -> None:
    requests = (
        sent(BEGUN + 0.5),
        sent(BEGUN + 1.2, took_s=0.05),
        sent(BEGUN + 1.5, status=502),
        sent(BEGUN + 4),
    )
    found = measure_failover(record(marks=(FAULT,), requests=requests, revisions=loss()), EAST)
    assert found is not None
    assert found.detected == pytest.approx(0.9)
    assert found.synced == pytest.approx(0.1)
    assert found.accepted == pytest.approx(0.1)
    assert found.converged == pytest.approx(1.1)
    assert found.answered == pytest.approx(0.25)
    assert found.slowest_ms == pytest.approx(50)
    assert (found.failed, found.failed_elsewhere) == (0, 1)


def test_requests_in_flight_at_a_kill_are_counted_apart():
    requests = [
        replace(sent(BEGUN + at, status=502, cluster="a"), error="upstream_reset") for at in (0.5, 1.0, 1.5)
    ]
    killed = replace(
        record(marks=(FAULT,), requests=requests), kills=(ProviderKill("a", FAULT.at, FAULT.at + 0.1),)
    )
    found = measure_failover(killed, EAST)
    assert (found.failed, found.failed_elsewhere) == (1, 2)


def test_timestamps_out_of_order_are_not_clamped():
    revisions = [replace(n, at=n.at - 0.3) if n.stage == SYNCED else n for n in loss()]
    found = measure_failover(record(marks=(FAULT,), revisions=revisions), EAST)
    assert found.synced == pytest.approx(-0.2)
    assert found.detected + found.synced + found.accepted == pytest.approx(found.converged)


def test_without_a_fault_there_was_no_failover() -> None:
    assert measure_failover(record(revisions=loss()), EAST) is None


def test_an_unobserved_stage_is_none() -> None:
    found = measure_failover(record(marks=(FAULT,)), EAST)
    assert found is not None
    assert (found.detected, found.converged, found.answered) == (None, None, None)


def test_propagation_to_the_edge_is_timed_per_revision() -> None:
    assert list(accept_delays(record(revisions=loss()))) == pytest.approx([0.2])


def test_percentiles_of_no_samples_are_none() -> None:
    assert Percentiles.of([]) is None
    assert Percentiles.of([3.0, 1.0, 2.0]) == Percentiles(3, 2.0, 3.0, 3.0)


def test_a_request_is_located_by_its_id() -> None:
    one, other = join_access_log(
        (sent(1.0), sent(2.0)),
        [{"request_id": "id-1.0", "cluster": "gateway-x", "attempts": [{}, {}]}, {"msg": "no id"}],
    )
    assert (one.cluster, one.attempts) == ("gateway-x", 2)
    assert other.cluster == ""
