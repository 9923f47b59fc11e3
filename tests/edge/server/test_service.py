"""Shed requests skip the filters but are counted and logged."""

import json

from edge.chain import Chain, Reply, Request, Response, Step
from edge.filters.access_log.filter import AccessLog
from edge.filters.rate_limit.filter import RateLimit
from edge.filters.request_metrics import RequestMetrics
from edge.server.service import ChainService, OverloadState
from edge.wire.faults import End, LocalFault
from edge.wire.handler import Peer
from tests.edge.kit.filter_bench import FilterHarness


def service(bench: FilterHarness, gate: OverloadState) -> ChainService:
    limit = bench.build(RateLimit, mode="global", rate=1, burst=1)
    log = bench.build(AccessLog)
    bench.metrics.listener.admit(["main"])
    steps = [
        Step("request_metrics", RequestMetrics("main", bench.metrics)),
        Step("rate_limit", limit),
        Step("access_log", log),
    ]
    return ChainService(Chain(steps), bench.clock.now, gate, bench.metrics, "main")


def request() -> Request:
    made = Request()
    made.method, made.target = b"GET", b"/"
    return made


def test_load_shedding() -> None:
    bench = FilterHarness()
    made = service(bench, OverloadState("memory"))
    handler = made.open(request(), Peer("192.0.2.1"))
    assert bench.metrics.active["main",].value == 1
    response = handler.on_head()
    assert isinstance(response, Response)
    assert (response.status, response.close, dict(response.fields)[b"retry-after"]) == (503, True, b"1")
    handler.on_reply(Reply(response.status, list(response.fields), local=True))
    handler.on_end(End.COMPLETE, 0)
    assert bench.metrics.active["main",].value == 0
    assert bench.metrics.overload.value("memory") == 1
    assert bench.metrics.requests.value("GET", "5xx", "main", "none") == 1
    assert json.loads(bench.lines[0])["reason"] == "overloaded"


def test_shed_requests_do_not_consume_rate_limits() -> None:
    bench = FilterHarness()
    gate = OverloadState("memory")
    made = service(bench, gate)
    for _ in range(3):
        made.open(request(), Peer("192.0.2.1")).on_head()
    gate.overload_reason = None
    assert made.open(request(), Peer("192.0.2.1")).on_head() is None


def test_a_rejection_before_the_chain_is_counted_and_logged() -> None:
    bench = FilterHarness()
    made = service(bench, OverloadState())
    response = made.refuse(LocalFault(400, "bad_request", "No."), Peer("192.0.2.1"))
    assert response.status == 400
    made.refuse(LocalFault(503, "overloaded", "Full.", retry_after_s=1), Peer("192.0.2.1"))
    assert bench.metrics.overload.value("listener_connections") == 1
    assert bench.metrics.errors.value("downstream") == 2
    assert bench.metrics.refusals.value("bad_request") == 1
    logged = [json.loads(line) for line in bench.lines]
    assert [(line["status"], line["reason"], line["client"]) for line in logged] == [
        (400, "bad_request", "192.0.2.0"),
        (503, "overloaded", "192.0.2.0"),
    ]
    assert not {"method", "path", "request_id"} & logged[0].keys()
