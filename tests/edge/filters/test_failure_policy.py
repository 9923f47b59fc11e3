"""The failure policy, through real gateways and with a manual clock."""

import asyncio

import pytest

from edge.filters.failure_policy import BY_CAUSE, parse_retry_after
from edge.wire.faults import Cause
from tests.edge.filters.grid_route.test_filter import REFUSED, WORLD, Lab, code
from tests.edge.kit.filter_bench import run_end, run_reply
from tests.edge.kit.two_hops import response
from tests.kit.certs import Authority
from tests.kit.eventually import soon
from tests.kit.overlays import candidate

pytestmark = pytest.mark.slow

BREAKER = {
    "filter": "circuit_breaker",
    "clusters": [{"name": "site-0", "consecutive_failures": 2, "recovery_window_secs": 600}],
}
BAD = b'{"model":"shared-model","bad":1}'


def test_every_cause_has_a_policy():
    assert set(BY_CAUSE) == set(Cause)


@pytest.mark.parametrize("has_fallback", [True, False])
@pytest.mark.parametrize("wrong", ["peer", "model", "ca"])
async def test_a_provider_gateway_rejection_fails_over(hops, wrong, has_fallback):
    async with hops:
        rejected = await hops.add_provider(
            **{wrong: Authority(hops.folder, "other") if wrong == "ca" else "other"}
        )
        if has_fallback:
            await hops.add_backend()
        await hops.start_edge()
        assert await hops.statuses(3) == [200 if has_fallback else 503] * 3
    assert not rejected.received


@pytest.mark.parametrize(
    "limit", [{"max_connections": 1}, {"filters": [{"filter": "concurrency_limit", "max_requests": 1}]}]
)
async def test_a_full_provider_gateway_fails_over(hops, limit):
    async with hops, asyncio.TaskGroup() as group:
        busy = await hops.add_provider(b"", **limit)
        await hops.add_backend()
        await hops.start_edge()
        pending = group.create_task(hops.post())
        await soon(lambda: busy.received, "the provider is full")
        assert await hops.statuses(3) == [200] * 3
        pending.cancel()
    assert len(busy.received) == 1


@pytest.mark.parametrize("site", ["add_backend", "add_provider"])
@pytest.mark.parametrize(
    ("status", "later"), [(401, 200), (429, 200), (503, 200), (504, 200), (403, 403), (500, 500)]
)
async def test_a_backend_error_is_never_replayed_even_if_marked_unsent(hops, site, status, later):
    async with hops:
        await getattr(hops, site)(response(status, b"retry-after: 300", b"x-ai-provider-unsent: 1"))
        await hops.add_backend()
        await hops.start_edge()
        assert await hops.statuses(3) == [status, later, later]


async def test_a_hang_moves_later_requests(hops):
    async with hops:
        await hops.add_backend(b"", first_byte_timeout_ms=50)
        await hops.add_backend()
        await hops.start_edge()
        assert await hops.statuses(2) == [504, 200]


async def test_one_tenant_cannot_open_the_circuit_for_others(hops, caplog):
    async def answer(request, wire):
        await wire.send(response(500 if request.body == BAD else 200))

    async with hops:
        await hops.add_provider(answer)
        await hops.start_edge(filters=[BREAKER])
        assert await hops.statuses(3, body=BAD) == [500, 500, 503]
        assert await hops.statuses(2, tenant=b"other") == [200, 200]
        assert await hops.statuses(3, body=BAD) == [500, 500, 503]
        assert await hops.statuses(2, body=BAD, tenant=b"other") == [500, 503]
    states = [record.state for record in caplog.records if record.msg == "circuit breaker"]
    assert states == ["open_for_tenant", "closed", "open_for_tenant", "open"]
    assert hops.edge.process.metrics.circuit_changes.value("site-0", "open_for_tenant") == 2


@pytest.mark.parametrize(("size", "status"), [(100, 200), (101, 502)])
async def test_response_size_limit(hops, size, status):
    async with hops:
        await hops.add_backend(response(200, body=b"x" * size))
        await hops.start_edge(filters=[BREAKER], body_limits={"max_response_bytes": 100})
        assert await hops.statuses(3) == [status] * 3


async def test_an_endless_response_is_cut_at_the_limit(hops):
    async def endless(_, wire):
        await wire.send(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
        while True:
            await wire.send(b"1000\r\n%b\r\n" % (b"x" * 4096))
            await asyncio.sleep(0)

    async with hops:
        await hops.add_backend(endless)
        await hops.start_edge(body_limits={"max_response_bytes": 200_000})
        reply = await hops.post()
    assert not reply.whole
    assert 0 < len(reply.body) <= 200_000


def test_retry_after_outlasts_earlier_requests_and_ends_with_one_probe(tmp_path):
    lab = Lab(tmp_path)
    route = lab.filter()
    earlier, throttled = lab.ask(route)[0], lab.ask(route)[0]
    lab.bench.clock.at += 1
    run_reply(throttled, 429, {"Retry-After": "60"})
    run_reply(earlier, 200)
    lab.bench.clock.at += 59
    assert lab.ask(route)[0].cluster == "gateway-near-b"
    lab.bench.clock.at += 1
    probe, other = lab.ask(route)[0], lab.ask(route)[0]
    assert (probe.cluster, other.cluster) == ("gateway-near-a", "gateway-near-b")
    run_reply(probe, 200)
    run_end(probe)
    assert lab.ask(route)[0].cluster == "gateway-near-a"


@pytest.mark.parametrize(
    ("value", "seconds"),
    [
        (b"7", 7),
        (b"-1", 1),
        (b"nan", 1),
        (b"9" * 400, 300),
        (b"Thu, 01 Jan 1970 00:01:00 GMT", 50),
        (b"", None),
        (b"\xff", None),
    ],
)
def test_retry_after_values(value, seconds):
    assert parse_retry_after(value, 10) == seconds


def test_the_retry_budget_spans_requests(tmp_path):
    lab = Lab(tmp_path)
    route = lab.filter(retry_budget={"percent": 20, "min_retries_per_second": 1})
    requests = [lab.ask(route)[0] for _ in range(10)]
    assert sum(each.next_upstream(REFUSED) is not None for each in requests[1:]) == 3
    assert lab.bench.metrics.retries_denied.value() == 6
    lab.bench.clock.at += 1
    assert requests[0].next_upstream(REFUSED) is not None


def test_a_model_that_was_down_before_the_gateway_started_is_unavailable(tmp_path):
    lab = Lab(tmp_path)
    lab.write(WORLD, revision=43, unavailable_models=["declared", {"not": "a name"}])
    route = lab.filter()
    codes = [code(lab.ask(route, model=name)[1]) for name in ("declared", "typo")]
    assert codes == ["no_eligible_provider", "model_not_found"]


def test_a_known_model_without_a_provider_is_unavailable(tmp_path):
    lab = Lab(tmp_path)
    route = lab.filter(required_models=["required"])
    lab.write(WORLD[3:], revision=43)
    route.file.reload(lab.bench.clock.wall())
    codes = [code(lab.ask(route, model=name)[1]) for name in ("shared-model", "required", "typo")]
    assert codes == ["no_eligible_provider", "no_eligible_provider", "model_not_found"]
    lab.bench.clock.at += 3600
    assert code(lab.ask(route)[1]) == "model_not_found"


def own_and_paid():
    own = candidate("site-0", cluster="site-0", external=False)
    return [own, candidate("site-1", cluster="site-1", rank=1, external=True, selection_tier="unknown")]


@pytest.mark.parametrize("spread", ["deterministic", "least_request"])
@pytest.mark.parametrize("is_broken", [False, True])
@pytest.mark.parametrize("status", [500, 503, 504])
async def test_a_probe_through_the_provider_gateway_decides_whether_to_pay(hops, spread, is_broken, status):
    async def answer(request, wire):
        await wire.send(response(status if is_broken or request.body == BAD else 200))

    async with hops:
        own = await hops.add_provider(answer, token="secret")
        paid = await hops.add_backend()
        await hops.start_edge(filters=[BREAKER], candidates=own_and_paid(), route={"spread": spread})
        registry = hops.edge.process.state.health
        for _ in range(4):
            await hops.post(body=BAD)
            await soon(lambda: not any(each.suspicion for each in registry.troubled.values()), "a verdict")
        assert bool(paid.received) == is_broken
        assert await hops.statuses(1, tenant=b"other") == [200]
        assert bool(paid.received) == is_broken
    probes = [each for each in own.received if each.fields.get(b"user-agent") == b"praxis-edge-probe"]
    assert {each.fields[b"authorization"] for each in probes} == {b"Bearer secret"}
