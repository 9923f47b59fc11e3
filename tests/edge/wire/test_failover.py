"""Another endpoint, then another cluster, is tried only while no byte has left, and only so often."""

import asyncio
import json
import resource
import socket
from collections.abc import Iterator

import pytest

from edge.chain import Chain, Exchange, Request, Response, Step, Traits
from edge.wire.faults import Cause, LocalFault
from edge.wire.handler import Peer
from edge.wire.pool import Cluster, Endpoint, PoolLimits, Timeouts
from tests.edge.kit.raw_http import client, get, post
from tests.edge.wire.bare_gateway import ChainService, SendTo, cluster, gateway
from tests.kit.backends import OK, Received, Wire, always, backend, closed_ports
from tests.kit.eventually import soon
from tests.kit.ports import dead_port


async def test_a_refused_connection_moves_a_post_to_the_next_endpoint() -> None:
    async with (
        backend(OK) as upstream,
        gateway(cluster(dead_port(), dead_port(), upstream.port)) as edge,
        client(edge.port) as raw,
    ):
        for n in range(1, 6):
            assert (await raw.exchange(post(b"once"))).status == 200
            assert len(upstream.received) == n


async def test_attempts_are_bounded() -> None:
    ports = [dead_port() for _ in range(5)]
    told: list[int] = []
    made = cluster(*ports, caps=PoolLimits(attempts=2))
    made.watchers.append(lambda endpoint, ok: told.append(endpoint.port if not ok else 0))
    async with gateway(made) as edge, client(edge.port) as raw:
        assert (await raw.exchange(post(b"x"))).status == 502
    assert len(told) == len(set(told) & set(ports)) == 2


async def test_a_name_that_cannot_even_be_looked_up_harms_its_own_request_only() -> None:
    async with backend(OK) as upstream:
        made = Cluster("a", [Endpoint("a..b", 80), Endpoint("127.0.0.1", upstream.port)])
        async with gateway(made) as edge, client(edge.port) as raw:
            for _ in range(4):
                assert (await raw.exchange(post(b"x"))).status == 200


async def test_connect_failures_are_logged_but_not_per_request(
    caplog: pytest.LogCaptureFixture,
) -> None:
    made = cluster(dead_port())
    async with gateway(made) as edge, client(edge.port) as raw:
        for _ in range(5):
            assert (await raw.exchange(get())).status == 502
    said = [record for record in caplog.records if record.message == "cannot connect"]
    assert [vars(record)["reason"] for record in said] == ["Connection refused"]


async def test_local_descriptor_exhaustion_is_not_an_upstream_failure() -> None:
    told: list[bool] = []
    async with backend(OK) as upstream:
        made = cluster(upstream.port)
        made.watchers.append(lambda _, ok: told.append(ok))
        async with gateway(made) as edge, client(edge.port) as raw:
            soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
            with socket.socket() as last:
                resource.setrlimit(resource.RLIMIT_NOFILE, (last.fileno(), hard))
            try:
                reply = await raw.exchange(post(b"x"))
            finally:
                resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
            assert (reply.status, reply.fields[b"retry-after"], told) == (503, b"1", [])
            assert (await raw.exchange(post(b"x"))).status == 200


async def test_unhealthy_endpoints_are_not_tried() -> None:
    async with backend(OK) as upstream:
        made = Cluster(
            "a", [Endpoint("127.0.0.1", dead_port(), healthy=False), Endpoint("127.0.0.1", upstream.port)]
        )
        async with gateway(made) as edge, client(edge.port) as raw:
            assert (await raw.exchange(get())).status == 200
            made.endpoints[1].healthy = False
            reply = await raw.exchange(get())
            assert (reply.status, reply.fields[b"retry-after"]) == (503, b"1")
            assert json.loads(reply.body)["error"]["code"] == "upstream_no_endpoint"


async def test_an_unreachable_cluster_fails_over_to_the_next() -> None:
    async with (
        backend(OK) as upstream,
        gateway(cluster(dead_port()), cluster(dead_port()), cluster(upstream.port)) as edge,
        client(edge.port) as raw,
    ):
        assert (await raw.exchange(post(b"x"))).status == 200
        assert len(upstream.received) == 1


async def test_each_cluster_has_its_own_attempts_and_all_together_are_bounded() -> None:
    told: list[int] = []
    with closed_ports(45) as ports:
        clusters = [cluster(*ports[at : at + 5], caps=PoolLimits(attempts=3)) for at in range(0, 45, 5)]
        for made in clusters:
            made.watchers.append(lambda endpoint, ok: told.append(endpoint.port if not ok else 0))
        async with gateway(*clusters) as edge, client(edge.port) as raw:
            assert (await raw.exchange(post(b"x"))).status == 502
    assert [len({e.port for e in made.endpoints} & set(told)) for made in clusters] == [
        3,
        3,
        3,
        3,
        3,
        1,
        0,
        0,
        0,
    ]


async def test_when_all_clusters_fail_the_answer_says_so_and_that_nothing_was_sent() -> None:
    async with gateway(cluster(dead_port()), cluster(dead_port())) as edge, client(edge.port) as raw:
        assert (await raw.exchange(post(b"x"))).status == 502
    assert edge.service.exchanges[0].unsent


async def test_no_retry_once_a_byte_may_have_been_sent() -> None:
    async def answer(_: Received, wire: Wire) -> None:
        wire.reset()

    async with (
        backend(answer) as first,
        backend(OK) as second,
        gateway(cluster(first.port, second.port), cluster(second.port)) as edge,
        client(edge.port) as raw,
    ):
        assert (await raw.exchange(post(b"once"))).status == 502
        assert not edge.service.exchanges[0].unsent
    assert (len(first.received), len(second.received)) == (1, 0)


class TrustsUnsent:
    """Trusts the upstream's unsent header, as the routing filter does for provider hops."""

    traits = Traits()

    def on_head(self, exchange: Exchange) -> Response | None:
        exchange.trusts_unsent = True
        return None


UNSENT = b"HTTP/1.1 503 Busy\r\nx-ai-provider-unsent: 1\r\ncontent-length: 4\r\n\r\nbusy"


async def test_an_unsent_response_from_a_trusted_hop_fails_over() -> None:
    async with (
        backend(UNSENT) as hop,
        backend(OK) as other,
        gateway(cluster(hop.port), cluster(other.port), steps=[Step("trusts", TrustsUnsent())]) as edge,
        client(edge.port) as raw,
    ):
        assert (await raw.exchange(post(b"body"))).body == b"ok"
    assert [request.body for request in (*hop.received, *other.received)] == [b"body", b"body"]


async def test_an_unsent_response_from_an_untrusted_hop_is_forwarded() -> None:
    async with (
        backend(UNSENT) as hop,
        backend(OK) as other,
        gateway(cluster(hop.port), cluster(other.port)) as edge,
        client(edge.port) as raw,
    ):
        assert (await raw.exchange(post(b"body"))).status == 503
    assert other.received == []


@pytest.fixture
def full() -> Iterator[int]:
    """A port whose backlog is full: connecting to it hangs."""
    with socket.socket() as listening:
        listening.bind(("127.0.0.1", 0))
        listening.listen(0)
        fillers = [socket.socket() for _ in range(3)]
        for filler in fillers:
            filler.setblocking(False)
            filler.connect_ex(listening.getsockname())
        yield listening.getsockname()[1]
        for filler in fillers:
            filler.close()


async def test_a_dial_that_hangs_is_given_up_and_the_next_endpoint_tried(full: int) -> None:
    timeouts = Timeouts(connect_s=0.1)
    async with (
        backend(OK) as upstream,
        gateway(cluster(full, upstream.port, timeouts=timeouts)) as edge,
        client(edge.port) as raw,
    ):
        await raw.send(post(b"x"))
        await soon(lambda: edge.clusters[0].open, "the first dial")
        await asyncio.sleep(0)  # its task reads the timeout
        edge.clusters[0].timeouts = Timeouts(connect_s=60)  # a stall must not time out the second dial too
        assert (await raw.reply()).status == 200


async def test_a_dial_that_hangs_everywhere_is_a_504(full: int) -> None:
    async with (
        gateway(cluster(full, timeouts=Timeouts(connect_s=0.1))) as edge,
        client(edge.port) as raw,
    ):
        reply = await raw.exchange(post(b"x"))
    assert (reply.status, json.loads(reply.body)["error"]["code"]) == (504, "upstream_connect_timeout")


async def test_attempts_end_when_their_time_is_up(full: int) -> None:
    timeouts = Timeouts(connect_s=0.1, attempts_s=0.05)
    async with (
        backend(OK) as upstream,
        gateway(cluster(full, upstream.port, timeouts=timeouts), cluster(upstream.port)) as edge,
        client(edge.port) as raw,
    ):
        assert (await raw.exchange(post(b"x"))).status == 504
    assert upstream.received == []


async def _hanging(_: Received, wire: Wire) -> None:
    await wire.until_closed()


async def test_no_first_byte_in_time_is_a_504_and_the_upstream_is_aborted() -> None:
    async with (
        backend(_hanging) as upstream,
        gateway(cluster(upstream.port, timeouts=Timeouts(first_byte_s=0.1))) as edge,
        client(edge.port) as raw,
    ):
        reply = await raw.exchange(post(b"x"))
        assert (reply.status, json.loads(reply.body)["error"]["code"]) == (504, "upstream_first_byte_timeout")
        await soon(lambda: upstream.open == 0, "the upstream connection ended")
        fault = edge.service.exchanges[0].fault
        assert fault is not None
        assert fault.cause is Cause.FIRST_BYTE_TIMEOUT
        assert not fault.unsent


async def test_the_total_time_cuts_a_stream_that_keeps_going() -> None:
    async def answer(_: Received, wire: Wire) -> None:
        await wire.send(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
        while True:
            await wire.send(b"1\r\nx\r\n")
            await asyncio.sleep(0.02)

    async with (
        backend(answer) as upstream,
        gateway(cluster(upstream.port, timeouts=Timeouts(total_s=0.3))) as edge,
        client(edge.port) as raw,
    ):
        edge.engine.stop_timers()  # or a stall uses up the total time before the stream begins
        await raw.send(post(b"x"))
        await soon(lambda: any(each.status for each in edge.service.exchanges), "the stream has begun")
        edge.engine.start_timers()
        reply = await raw.reply()
        assert (reply.status, reply.whole) == (200, False)
    fault = edge.service.exchanges[0].fault
    assert fault is not None
    assert fault.cause is Cause.TOTAL_TIMEOUT


@pytest.mark.slow
async def test_a_stream_that_keeps_going_is_not_cut_by_the_idle_time() -> None:
    async def answer(_: Received, wire: Wire) -> None:
        await wire.send(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
        for _n in range(20):
            await wire.send(b"1\r\nx\r\n")
            await asyncio.sleep(0.06)
        await wire.send(b"0\r\n\r\n")

    async with (
        backend(answer) as upstream,
        gateway(cluster(upstream.port, timeouts=Timeouts(idle_s=1.0))) as edge,
        client(edge.port) as raw,
    ):
        reply = await raw.exchange(post(b"x"))
        assert (reply.body, reply.whole) == (b"x" * 20, True)


async def test_connections_to_a_cluster_are_capped() -> None:
    async with (
        backend(_hanging) as upstream,
        gateway(cluster(upstream.port, caps=PoolLimits(connections=1))) as edge,
        client(edge.port) as one,
        client(edge.port) as two,
    ):
        await one.send(post(b"x"))
        await soon(lambda: len(upstream.received) == 1, "the first upstream")
        reply = await two.exchange(post(b"y"))
        assert (reply.status, reply.fields[b"retry-after"]) == (503, b"1")
        assert json.loads(reply.body)["error"]["code"] == "upstream_full"


async def test_idle_connections_age_out() -> None:
    async with (
        backend(OK) as upstream,
        gateway(cluster(upstream.port, caps=PoolLimits(idle_s=0.1))) as edge,
        client(edge.port) as raw,
    ):
        await raw.exchange(get())
        await soon(lambda: upstream.open == 0, "the idle connection ended")
        assert edge.clusters[0].open == 0
        assert (await raw.exchange(get())).status == 200


async def test_a_filter_with_a_bug_after_a_dial_harms_its_own_request_only() -> None:
    class Buggy:
        traits = Traits()

        def on_body(self, exchange: Exchange) -> Response | None:
            def broken(_: object) -> Cluster | None:
                raise RuntimeError("a bug")

            exchange.next_upstream = broken
            exchange.upstream = cluster(dead_port())
            return None

    async with backend(always(OK)) as upstream, gateway(cluster(upstream.port)) as edge:
        good = edge.service.chain
        edge.service.chain = type(good)([Step("buggy", Buggy())])
        async with client(edge.port) as raw:
            assert b"internal_error" in (await raw.exchange(post(b"x"))).body
        edge.service.chain = good
        async with client(edge.port) as raw:
            assert (await raw.exchange(get())).status == 200


class Faltering:
    """A clock that raises on its second call, in the unguarded code just before a response is written."""

    def __init__(self) -> None:
        self._asked = 0

    def __call__(self) -> float:
        self._asked += 1
        if self._asked == 2:
            raise RuntimeError("a bug")
        return 0.0


async def test_a_handler_that_raises_after_a_dial_ends_its_own_connection_only(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with backend(OK) as upstream, gateway(cluster(dead_port())) as edge:
        made = edge.service
        edge.listener.service = _Opening(made)
        async with client(edge.port) as raw:
            await raw.send(post(b"x"))
            assert await raw.rest() == b""
        edge.listener.service = made
        made.chain = Chain([Step("send_to", SendTo((cluster(upstream.port),)))])
        async with client(edge.port) as raw:
            assert (await raw.exchange(get())).status == 200
    assert "a request's handling failed after a dial" in caplog.text


class _Opening:
    """Opens handlers that raise."""

    def __init__(self, made: ChainService) -> None:
        self._made = made

    def open(self, request: Request, peer: Peer) -> Exchange:
        return Exchange(self._made.chain, request, peer, Faltering())

    def refuse(self, fault: LocalFault, peer: Peer) -> Response:
        return self._made.refuse(fault, peer)
