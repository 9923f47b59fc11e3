"""Active and passive health checks."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from edge.clusters.health_check import HealthCheck, HealthCheckSettings
from edge.clusters.health_state import HealthThresholds
from edge.tls import UpstreamContext, UpstreamFiles
from edge.wire.pool import Cluster, Endpoint, UpstreamTls
from tests.kit.backends import OK, Answer, Received, Wire, backend
from tests.kit.certs import Authority, server_context
from tests.kit.eventually import soon
from tests.kit.ports import dead_port

ONCE = HealthThresholds(1, 1)


@asynccontextmanager
async def _checking(cluster: Cluster, settings: HealthCheckSettings) -> AsyncIterator[list[bool]]:
    changes: list[bool] = []
    check = HealthCheck(cluster, settings, lambda _, endpoint: changes.append(endpoint.healthy))
    task = asyncio.ensure_future(check.run())
    try:
        yield changes
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def _settings(**changes: Any) -> HealthCheckSettings:
    return replace(HealthCheckSettings(interval_s=0.01, active=ONCE), **changes)


async def test_an_endpoint_that_stops_answering_is_taken_out_and_comes_back() -> None:
    answers = [OK]

    async def answer(_: Received, wire: Wire) -> None:
        await wire.send(answers[0])
        wire.finish()

    async with backend(answer) as up:
        cluster = Cluster("a", [endpoint := Endpoint("127.0.0.1", up.port)])
        async with _checking(cluster, _settings(path="/health")) as changes:
            await soon(lambda: bool(up.received), "a probe")
            answers[0] = b"HTTP/1.1 500 No\r\ncontent-length: 0\r\n\r\n"
            await soon(lambda: changes == [False], "unhealthy")
            assert endpoint.last_error == "answered HTTP/1.1 500 No"
            answers[0] = OK
            await soon(lambda: changes == [False, True], "healthy again")
            assert endpoint.last_error == ""
    assert (
        up.received[0].head
        == b"GET /health HTTP/1.1\r\nHost: 127.0.0.1:%d\r\nConnection: close\r\n\r\n" % up.port
    )


async def _silent(_: Received, wire: Wire) -> None:
    await wire.until_closed()


async def _nonsense(_: Received, wire: Wire) -> None:
    await wire.send(b"SSH-2.0-OpenSSH\r\n")


@pytest.mark.parametrize("answer", [_silent, _nonsense], ids=["silence", "another protocol"])
async def test_an_invalid_response_fails_the_check(answer: Answer) -> None:
    async with backend(answer) as up:
        cluster = Cluster("a", [Endpoint("127.0.0.1", up.port)])
        async with _checking(cluster, _settings(timeout_s=0.2)) as changes:
            await soon(lambda: changes == [False], "unhealthy")


async def test_a_name_that_cannot_even_be_looked_up_is_a_failure() -> None:
    cluster = Cluster("a", [Endpoint("a..b", 80)])
    async with _checking(cluster, _settings()) as changes:
        await soon(lambda: changes == [False], "unhealthy")


async def test_tcp_asks_for_a_connection_only() -> None:
    async with backend(_silent) as up:
        good, bad = Endpoint("127.0.0.1", up.port), Endpoint("127.0.0.1", dead_port())
        async with _checking(Cluster("a", [good, bad]), _settings(type="tcp")):
            await soon(lambda: not bad.healthy, "the closed port unhealthy")
            await soon(lambda: up.opened > 2, "probes")
        assert good.healthy


async def test_a_tls_endpoint_is_probed_with_tls(tmp_path: Path) -> None:
    ca = Authority(tmp_path)
    async with backend(OK, tls=server_context(ca.leaf("localhost"))) as up:
        tls = UpstreamTls(UpstreamContext(UpstreamFiles(ca=ca.path)), "localhost")
        good = Endpoint("127.0.0.1", up.port)
        async with _checking(Cluster("a", [good], tls=tls), _settings()):
            await soon(lambda: len(up.received) > 1, "probes over TLS")
        assert good.healthy


def test_request_outcomes_count_when_passive_thresholds_are_set() -> None:
    endpoint = Endpoint("127.0.0.1", 1)
    cluster = Cluster("a", [endpoint])
    HealthCheck(cluster, HealthCheckSettings(passive=HealthThresholds(2, 1)))
    seen = []
    for ok in (False, False, True):
        cluster.tell(endpoint, ok=ok)
        seen.append(endpoint.healthy)
    assert seen == [True, False, True]
