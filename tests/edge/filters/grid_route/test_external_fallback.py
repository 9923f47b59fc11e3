"""A third party's API serves only while the own servers are down, unless load may spill."""

import pytest
from pydantic import ValidationError

from edge.filters.grid_route.options import Options
from edge.wire.faults import Cause, RemoteFault
from edge.wire.messages import Reply
from tests.edge.filters.grid_route.test_filter import CLUSTERS, REFUSED, lab
from tests.edge.kit.filter_bench import run_end, run_reply

__all__ = ["lab"]

A, B, PAID = CLUSTERS


def static(*own, ceiling=None, **options):
    listed = [{"cluster": name, "site": "here", "max_concurrency": ceiling} for name in own]
    listed.append({"cluster": PAID, "site": "cloud", "external": True})
    return {
        "candidates": [{"name": "shared-model", **each} for each in listed],
        "local_site": "here",
        "spread": "least_request",
        "overlay_file": None,
        "provider_hop_clusters": [],
        **options,
    }


def answer(lab, route, status):
    exchange, _ = lab.ask(route)
    run_reply(exchange, status, {"Retry-After": "60"})
    run_end(exchange)
    return exchange.cluster


@pytest.mark.parametrize(
    ("statuses", "spills", "then"),
    [
        pytest.param((429, 429), False, "own", id="busy servers keep the work"),
        pytest.param((429, 429), True, "paid", id="unless load may spill"),
        pytest.param((429, 503), False, "first", id="a busy server is better than one that is down"),
        pytest.param((429, 200), False, "second", id="a server with room is better than a busy one"),
        pytest.param((503, 503), False, "paid", id="servers that are down give way"),
        pytest.param((429, 503, 503), False, "paid", id="so does a busy one that then goes down"),
    ],
)
def test_where_requests_go_after_the_servers_answers(lab, statuses, spills, then):
    route = lab.filter(**static(A, B, spill_to_external=spills))
    first, second, *_ = [answer(lab, route, status) for status in statuses]
    assert {first, second} == {A, B}
    expected = {"own": {A, B}, "paid": {PAID}, "first": {first}, "second": {second}}[then]
    assert {lab.ask(route)[0].cluster for _ in range(4)} == expected


@pytest.mark.parametrize("spread", ["deterministic", "round_robin", "rendezvous"])
@pytest.mark.parametrize("spills", [False, True])
def test_no_spread_pays_for_a_busy_server_unless_load_may_spill(lab, spread, spills):
    route = lab.filter(**static(A, affinity=None, spread=spread, spill_to_external=spills))
    assert answer(lab, route, 429) == A
    assert {lab.ask(route)[0].cluster for _ in range(4)} == {PAID if spills else A}


@pytest.mark.parametrize("spread", ["deterministic", "least_request"])
@pytest.mark.parametrize("statuses", [(503,), (504,), (500,) * 5])
@pytest.mark.parametrize("has_other_tenant", [False, True])
def test_without_probes_only_a_sole_tenant_pays_for_its_failures(lab, spread, statuses, has_other_tenant):
    route = lab.filter(**static(A, affinity=None, spread=spread))

    def ask_as_other():
        exchange = lab.bench.exchange(route)
        exchange.model, exchange.tenant = "shared-model", "other"
        route.on_body(exchange)
        run_reply(exchange, 200, {})
        run_end(exchange)
        return exchange.cluster

    if has_other_tenant:
        ask_as_other()
    lab.bench.clock.at += 1
    for status in statuses:
        assert answer(lab, route, status) == A
    assert lab.ask(route)[0].cluster == (A if has_other_tenant else PAID)
    assert ask_as_other() == A


def test_a_failover_prefers_a_busy_server_to_the_api(lab):
    route = lab.filter(**static(A, B))
    busy = answer(lab, route, 429)
    exchange, _ = lab.ask(route)
    assert [exchange.next_upstream(REFUSED).name for _ in range(2)] == [busy, PAID]


@pytest.mark.parametrize(
    "fault",
    [RemoteFault(Cause.FULL, unsent=True), RemoteFault(Cause.REJECTED, unsent=True, is_limited=True)],
    ids=["our own connection limit", "a provider gateway's rate limit"],
)
@pytest.mark.parametrize("spread", ["deterministic", "least_request"])
def test_a_limit_is_no_reason_to_pay(lab, fault, spread):
    exchange, _ = lab.ask(lab.filter(**static(A, affinity=None, spread=spread)))
    assert exchange.next_upstream(fault) is None


def test_a_session_leaves_the_api_once_a_server_is_back(lab):
    route = lab.filter(**static(A))
    exchange, _ = lab.ask(route, "chat")
    assert exchange.next_upstream(REFUSED).name == PAID
    assert lab.ask(route, "chat")[0].cluster == PAID
    lab.bench.clock.at += 1
    assert lab.ask(route, "chat")[0].cluster == A


@pytest.mark.parametrize("queue", [{}, {"max_requests": 256}, {"timeout_secs": 5}])
def test_a_queue_needs_a_ceiling(queue):
    Options.model_validate(static(A, ceiling=1, queue=queue))
    with pytest.raises(ValidationError, match="queue needs a candidate with max_concurrency"):
        Options.model_validate(static(A, queue=queue))


@pytest.mark.parametrize(("egress", "moves"), [("allow", True), ("deny", False)])
def test_a_long_prompt_leaves_only_where_its_tenant_may(lab, egress, moves):
    options = static(A, fallback_when_too_long=True, default_external_egress=egress, max_attempts=1)
    options["candidates"][0]["external"] = False
    route = lab.filter(**options)
    exchange, _ = lab.ask(route)
    exchange.excerpt = b'{"error": {"type": "exceed_context_size_error"}}'
    assert exchange.takes_back(Reply(400, [])) is moves
    if moves:
        exchange.on_unsent(RemoteFault(Cause.DECLINED, unsent=True))
        assert exchange.cluster == PAID
