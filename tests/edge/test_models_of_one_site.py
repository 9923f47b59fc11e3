"""A site's models share a cluster, and a paid API gets only those requests that their own server cannot."""

# ruff: noqa: TID251 - a request ends with its gateway
import asyncio
import json
import time

import pytest

from edge.admin.readiness import overlay_files
from edge.routing.health.first_check import LONGEST_WAIT_S
from tests.edge.kit.two_hops import TwoHops, response
from tests.kit.backends import backend, closed_ports
from tests.kit.eventually import soon
from tests.kit.overlays import candidate, current, put

pytestmark = pytest.mark.slow

BREAKER = {"name": "*", "consecutive_failures": 2, "recovery_window_secs": 600}
API = candidate("api", cluster="site-1", rank=1, external=True, selection_tier="unknown")


def own(**changes):
    return candidate("site-0", cluster="site-0", external=False, **changes)


@pytest.mark.parametrize("is_unreachable", [False, True], ids=["errors", "its server is unreachable"])
async def test_one_models_open_circuit_leaves_the_other_alone(tmp_path, is_unreachable):
    async def answer(request, wire):
        await wire.send(response(500) if b"embed" in request.body else response(200, body=b"own"))

    async with TwoHops(tmp_path) as hops:
        routes = []
        for model in ("shared-model", "embed"):
            names = {"name": model, "site": "site-0", "cluster": "site-0"}
            routes.append({"candidate": names, "model": model, "paths": ["/v1/x"], "cluster": model})
        server = await hops.enter_async_context(backend(answer))
        embed_port = hops.enter_context(closed_ports(1))[0] if is_unreachable else server.port
        clusters = [
            {"name": "shared-model", "endpoints": [f"127.0.0.1:{server.port}"]},
            {"name": "embed", "endpoints": [f"127.0.0.1:{embed_port}"]},
        ]
        await hops.add_gateway(server.port, routes=routes, clusters=clusters)
        paid = await hops.add_backend()
        breaker = {"filter": "circuit_breaker", "clusters": [BREAKER]}
        await hops.start_edge(filters=[breaker], candidates=[own(), API, own(name="embed")])
        for tenant in (b"acme", b"other", b"acme"):
            refused = await hops.post(body=b'{"model":"embed"}', path=b"/v1/x", tenant=tenant)
        assert json.loads(refused.body)["error"]["code"] == "circuit_open"
        assert (await hops.post(path=b"/v1/x")).body == b"own"
    assert not paid.received


@pytest.mark.parametrize(
    ("candidates", "age_s", "answered_by"),
    [
        pytest.param([own(), API], 0, b"own", id="the server is healthy"),
        pytest.param([API], 0, b"ok", id="the server is down"),
        pytest.param(None, LONGEST_WAIT_S, b"ok", id="no result comes"),
    ],
)
async def test_a_request_waits_for_a_new_servers_first_check(tmp_path, candidates, age_s, answered_by):
    async with TwoHops(tmp_path) as hops:
        await hops.add_backend(response(200, body=b"own"))
        paid = await hops.add_backend()
        await hops.start_edge()
        (file,) = overlay_files(hops.edge.server.config.chains)
        pending = [own(admission_state="existing_only"), API]
        put(tmp_path / "overlay.json", current(pending, 2, unchecked_models=["shared-model"]))
        file.reload(time.time() - age_s + 1)
        waiting = asyncio.create_task(hops.post())
        if candidates is not None:
            active = hops.edge.process.metrics.active["main",]
            await soon(lambda: active.value == 1, "the request to arrive")
            assert not paid.received
            put(tmp_path / "overlay.json", current(candidates, 3))
            file.reload(time.time())
        assert (await waiting).body == answered_by
