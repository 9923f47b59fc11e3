"""A forward through an API server that speaks the port-forward protocol, with token authentication."""

import asyncio
import base64
import os
import socket
import ssl
from contextlib import ExitStack, closing, suppress
from functools import partial

import pytest
from aiohttp import web

from forge.errors import OperationFailed
from forge.host.forwards.endpoints import Endpoint
from forge.host.forwards.relay import ServiceRelay, forwarding, listen
from forge.host.forwards.tunnel import connect_directly
from forge.host.kube.kubeconfig import KubeContext
from forge.host.kube.session import ApiSession
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.resources import ServiceTarget
from tests.kit.certs import Authority
from tests.kit.ports import sockets_of


async def service(lookups, request):
    name = request.match_info["name"]
    lookups.append(name)
    if name.startswith("slow"):
        await asyncio.sleep(0.2)
    if name.endswith("missing"):
        raise web.HTTPNotFound
    return web.json_response({"spec": {"ports": [{"port": 80}]}})


async def slices(request):
    """A Service's name lists its pods."""
    pods = request.query["labelSelector"].partition("=")[2].split("-")
    endpoints = [{"addresses": ["10.0.0.1"], "targetRef": {"kind": "Pod", "name": pod}} for pod in pods]
    one = {"metadata": {"namespace": "shop"}, "ports": [{"port": 8080}], "endpoints": endpoints}
    return web.json_response({"items": [one]})


async def port_forward(request):
    pod = request.match_info["pod"]
    if pod == "forbidden" or request.headers.get("Authorization") != "Bearer secret":
        raise web.HTTPForbidden
    if pod == "gone":
        raise web.HTTPNotFound
    peer = web.WebSocketResponse(protocols=["v4.channel.k8s.io"])
    await peer.prepare(request)
    for channel in (b"\0", b"\1"):
        await peer.send_bytes(channel + int(request.query["ports"]).to_bytes(2, "little"))
    async for message in peer:
        await peer.send_bytes(b"\1connection refused" if pod == "refusing" else message.data)
    return peer


@pytest.fixture
def lookups():
    return []


@pytest.fixture
async def access(tmp_path, lookups):
    authority = Authority(tmp_path)
    leaf, tls = authority.leaf("api.test"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(leaf.certificate, leaf.key)
    app = web.Application()
    app.router.add_get("/api/v1/namespaces/shop/services/{name}", partial(service, lookups))
    app.router.add_get("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices", slices)
    app.router.add_get("/api/v1/namespaces/shop/pods/{pod}/portforward", port_forward)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    server, ca = f"https://127.0.0.1:{runner.addresses[0][1]}", authority.path.read_bytes()
    cluster = {
        "server": server,
        "tls-server-name": "api.test",
        "certificate-authority-data": base64.b64encode(ca).decode(),
    }
    (tmp_path / "kubeconfig").write_bytes(KubeContext("east", cluster, {"token": "secret"}, "shop").text())
    yield ClusterAccess(tmp_path / "kubeconfig", "east", server, server, ca)
    await runner.cleanup()


def ask(access, name, data):
    with (
        forwarding(access, ServiceTarget("east", name)) as address,
        socket.create_connection(address, 60) as client,
        client.makefile("rb") as response,
    ):
        client.sendall(data)
        client.shutdown(socket.SHUT_WR)
        return response.read()


@pytest.mark.slow
async def test_the_response_outlasts_a_half_close_and_deleted_pods_are_skipped(access):
    data = os.urandom(100_000)
    assert await asyncio.to_thread(ask, access, "gone-echo-gone", data) == data


async def test_an_error_of_the_pod_resets_the_connection(access, caplog):
    with pytest.raises(OSError, match=r"reset|not connected"):
        await asyncio.to_thread(ask, access, "refusing", b"hello")
    assert "connection refused" in caplog.text


@pytest.mark.parametrize(("name", "expected"), [("slow", b"hello"), ("slow-missing", b"reset")])
async def test_a_burst_of_connections_does_not_queue_at_a_slow_api_server(access, lookups, name, expected):
    def answer(client):
        try:
            client.sendall(b"hello")
            return client.recv(5)
        except ConnectionError:
            return b"reset"

    def burst():
        session = ApiSession("east", access.kubeconfig, access.context)
        with ExitStack() as stack:
            relay = stack.enter_context(closing(ServiceRelay(session, ServiceTarget("east", name))))
            listener = stack.enter_context(listen("127.0.0.1", 0))

            def connect():
                return stack.enter_context(socket.create_connection(listener.getsockname(), 60))

            clients = [connect() for _ in range(20)]
            with relay.serving(listener):
                assert {answer(client) for client in clients} == {expected}
                shared = len(lookups)
                assert shared < len(clients)
                assert answer(connect()) == expected
                assert len(lookups) == shared + 1, "a later connection must not get an old result"

    await asyncio.to_thread(burst)


async def test_a_missing_permission_is_reported(access):
    session = ApiSession("east", access.kubeconfig, access.context)
    with (
        closing(ServiceRelay(session, ServiceTarget("east", "forbidden"))) as relay,
        pytest.raises(OperationFailed, match=r"FG0755.*403 to pods/portforward"),
    ):
        await asyncio.to_thread(relay.try_connection)


async def test_closing_leaves_no_connection_to_an_api_server_that_is_silent(access):
    def connect(stack):
        address = stack.enter_context(forwarding(access, ServiceTarget("east", "echo")))
        client = clients.enter_context(socket.create_connection(address, 60))
        client.sendall(b"hello")
        assert client.recv(5) == b"hello"

    port = int(access.server.rpartition(":")[2])
    with ExitStack() as clients:
        with ExitStack() as stack:  # closing it blocks this loop, and so the server
            await asyncio.to_thread(connect, stack)
        assert [c for c in sockets_of(os.getpid()) if c.raddr and c.raddr.port == port] == []


async def test_a_connection_that_arrives_as_the_forward_closes_is_closed(access):
    def arrive():
        with socket.socket() as client, suppress(ConnectionResetError):
            client.settimeout(10)
            with forwarding(access, ServiceTarget("east", "echo")) as address:
                client.connect(address)
            assert client.recv(1) == b""

    for _ in range(20):  # the two threads race
        await asyncio.to_thread(arrive)


@pytest.mark.slow
async def test_closing_ends_the_connection_of_a_client_that_does_not_read(access):
    def stall():
        with socket.socket() as client:
            with forwarding(access, ServiceTarget("east", "echo")) as address, suppress(TimeoutError):
                client.connect(address)
                client.settimeout(1)
                while True:
                    client.sendall(bytes(65536))
            return [c for c in sockets_of(os.getpid()) if c.laddr == address]

    assert await asyncio.to_thread(stall) == []


async def test_an_interrupted_upload_leaves_no_connection_to_a_pod_that_does_not_read():
    with socket.create_server(("127.0.0.1", 0)) as pod:
        address = pod.getsockname()
        with suppress(TimeoutError):
            async with connect_directly(Endpoint("shop", "deaf", *address)) as stream, asyncio.timeout(0.2):
                while True:
                    await stream.write(bytes(65536))
        await asyncio.sleep(0)
        assert [c for c in sockets_of(os.getpid()) if c.raddr == address] == []
