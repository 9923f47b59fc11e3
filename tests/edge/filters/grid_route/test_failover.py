"""Failover between candidates: limits, metrics and log fields."""

import json
from typing import Any

import pytest

from edge.chain import Reply, Response
from edge.filters.circuit_breaker.filter import CircuitBreaker
from edge.routing.decision import Reason
from edge.routing.health.server_health import BRIEFLY_S
from edge.wire.faults import Cause, RemoteFault
from tests.edge.filters.grid_route.test_filter import CLUSTERS, REFUSED, Lab, code, lab
from tests.edge.kit.filter_bench import field_of
from tests.kit.overlays import candidate

__all__ = ["lab"]


def test_pre_connect_failover_goes_to_the_next_candidate_and_rebinds_the_session(lab: Lab) -> None:
    route = lab.filter()
    exchange, _ = lab.ask(route, "conversation-7")
    first = exchange.cluster
    assert exchange.next_upstream is not None
    second = exchange.next_upstream(REFUSED)
    assert second is not None
    assert second.name == exchange.cluster != first
    assert field_of(exchange, "x-ai-routing-candidate") == exchange.candidate
    assert field_of(exchange, "x-ai-routing-request-id") == "id-2"
    assert lab.ask(route, "conversation-7")[0].cluster == second.name
    third = exchange.next_upstream(REFUSED)
    assert third is not None
    assert third.name == "gateway-far"
    assert field_of(exchange, "x-ai-routing-candidate") is None
    assert exchange.next_upstream(REFUSED) is None


def test_the_next_request_does_not_try_the_dead_one_first(lab: Lab) -> None:
    route = lab.filter(affinity=None)
    exchange, _ = lab.ask(route)
    assert exchange.next_upstream is not None
    exchange.next_upstream(REFUSED)
    assert lab.ask(route)[0].cluster == "gateway-near-b"
    lab.bench.clock.at += BRIEFLY_S
    assert [lab.ask(route)[0].cluster for _ in range(2)] == ["gateway-near-a", "gateway-near-b"]
    exchange.cluster = "gateway-near-a"
    route.on_reply(exchange, Reply(200, []))
    assert lab.ask(route)[0].cluster == "gateway-near-a"


def test_a_failure_after_sending_does_not_eject_the_cluster(lab: Lab) -> None:
    route = lab.filter(affinity=None)
    exchange, _ = lab.ask(route)
    assert exchange.next_upstream is not None
    exchange.next_upstream(RemoteFault(Cause.UNSENT, unsent=True))
    assert lab.ask(route)[0].cluster == "gateway-near-a"


def test_an_ejected_cluster_is_tried_as_a_last_resort(lab: Lab) -> None:
    lab.write([candidate("near-a")])
    route = lab.filter()
    exchange, _ = lab.ask(route, "conversation-7")
    assert exchange.next_upstream is not None
    assert exchange.next_upstream(REFUSED) is None
    again, refusal = lab.ask(route, "conversation-7")
    assert (refusal, again.cluster, again.decision) == (None, "gateway-near-a", "bound")


def test_all_candidate_providers_unavailable_fails_closed_with_retry_after(lab: Lab) -> None:
    route = lab.filter(max_attempts=1)
    exchange, _ = lab.ask(route)
    outcome = exchange.on_unsent(REFUSED)
    assert isinstance(outcome, Response)
    reply = Reply(outcome.status, list(outcome.fields), local=True)
    route.on_reply(exchange, reply)
    assert (reply.status, reply.get(b"retry-after")) == (503, b"1")


def test_decisions_choices_and_sessions_are_counted(lab: Lab) -> None:
    route, metrics = lab.filter(), lab.bench.metrics
    lab.ask(route)
    exchange, _ = lab.ask(route, "conversation-7")
    assert exchange.next_upstream is not None
    exchange.next_upstream(REFUSED)
    lab.ask(route, model="absent")
    lab.ask(route, model="closed")
    counted = {
        reason: metrics.decisions.value(reason) for reason in Reason if metrics.decisions.value(reason)
    }
    assert counted == {"rank": 1, "affinity": 2, "unknown_capability": 1, "no_candidate_open": 1}
    assert sum(metrics.selections.value("shared-model", site) for site in ("near-a", "near-b")) == 3
    moved = [metrics.failovers.value("shared-model", site, "connect_failed") for site in ("near-a", "near-b")]
    assert sum(moved) == 1
    assert (metrics.affinity.value("created"), metrics.affinity.value("rebound")) == (1, 1)
    assert metrics.overlays.value("accepted") == 1


def test_the_log_line_says_what_was_decided_and_by_which_overlay(lab: Lab) -> None:
    exchange, _ = lab.ask(lab.filter(local_region="us-east"), "conversation-7")
    assert exchange.record is not None
    line = json.loads("{" + exchange.record().removeprefix(",") + "}")
    assert line.pop("provider") in {"near-a", "near-b"}
    assert line.pop("rank") in {0, 1}
    assert line.pop("digest").startswith("sha256:")
    assert line == {
        "site": "edge-us-east",
        "region": "us-east",
        "revision": "42",
        "age_s": 0.0,
        "binding": "created",
        "admission": "new_and_existing",
        "tier": "same_region",
    }


@pytest.mark.parametrize(
    ("options", "later_s"),
    [pytest.param({"max_attempts": 1}, 0, id="attempts"), pytest.param({"attempts_secs": 2.0}, 2, id="time")],
)
def test_failover_is_bounded(lab: Lab, options: dict[str, Any], later_s: float) -> None:
    exchange, _ = lab.ask(lab.filter(**options))
    lab.bench.clock.at += later_s
    assert exchange.next_upstream is not None
    assert exchange.next_upstream(REFUSED) is None


@pytest.mark.parametrize("cause", [Cause.REFUSED, Cause.FIRST_BYTE_TIMEOUT], ids=["cluster", "candidate"])
@pytest.mark.parametrize(
    ("meanwhile", "to_near"),
    [
        pytest.param([], 5, id="it left the overlay"),
        pytest.param([candidate("near-a", admission_state="none")], 5, id="it was closed"),
        pytest.param([candidate("near-a", fresh=False)], 5, id="its site was silent"),
        pytest.param([candidate("near-a", admission_state="existing_only")], 1, id="it was only busy"),
        pytest.param([candidate("near-a")], 1, id="Grid saw nothing"),
    ],
)
def test_a_provider_that_grid_saw_recover_takes_all_requests_at_once(lab, cause, meanwhile, to_near):
    near, far = candidate("near-a"), candidate("far", rank=1, selection_tier="cross_region")
    lab.write([near, far])
    route = lab.filter(affinity=None)
    rule = {"name": "*", "consecutive_failures": 1, "recovery_window_secs": 5}
    breaker = CircuitBreaker.build(
        CircuitBreaker.config.model_validate({"clusters": [rule]}), lab.bench.setup("breaker", CLUSTERS)
    )
    failed, _ = lab.ask(route)
    breaker.on_body(failed)
    failed.fault = RemoteFault(cause, unsent=False)
    route.on_reply(failed, Reply(504, [], local=True))
    breaker.on_end(failed)
    for revision, candidates in enumerate(([*meanwhile, far], [near, far]), 43):
        lab.bench.clock.at += 5
        lab.write(candidates, revision=revision)
        route.file.reload(route.routing.wall())

    burst = [lab.ask(route)[0] for _ in range(5)]
    admitted = [each.cluster for each in burst if breaker.on_body(each) is None]
    assert admitted.count("gateway-near-a") == to_near

    failed = burst[0]
    failed.fault = RemoteFault(cause, unsent=False)
    route.on_reply(failed, Reply(504, [], local=True))
    breaker.on_end(failed)
    assert lab.ask(route)[0].cluster == "gateway-far"
    assert breaker.rules["gateway-near-a"].for_attempt(failed).circuit.state() != "closed"


def test_a_refused_request_may_go_elsewhere_unless_it_is_pinned(lab):
    route = lab.filter(affinity=None)
    route.routing.retried_clusters = frozenset(CLUSTERS)
    exchange, _ = lab.ask(route)
    assert exchange.take_back is not None
    failover = exchange.next_upstream.__self__
    failover.pin(failover.candidate)
    assert (exchange.take_back, failover.next(REFUSED)) == (None, None)


@pytest.mark.parametrize("is_exhausted", [False, True])
def test_a_failover_after_a_reload_checks_the_budget_again(lab, is_exhausted):
    exchange, _ = lab.ask(lab.filter(affinity=None))
    lab.write(revision=43, exhausted_tenants=["tenant-42"] if is_exhausted else [])
    reloaded, _ = lab.ask(lab.filter(affinity=None))
    exchange.configuration.successor = reloaded.configuration
    exchange.configuration.is_retired = True
    outcome = exchange.next_upstream(REFUSED)
    if is_exhausted:
        assert code(outcome) == "budget_exhausted"
    else:
        assert outcome.name == "gateway-near-b"
