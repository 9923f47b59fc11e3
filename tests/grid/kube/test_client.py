"""Malformed API responses and kubeconfigs raise KubeError."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import pytest
import yaml
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from grid.kube.api import CONFIG_MAP, KubeError, WatchEvent
from grid.kube.client import KubeClient, connect

pytestmark = pytest.mark.slow


@contextlib.asynccontextmanager
async def answering(folder: Path, *answers: bytes) -> AsyncIterator[tuple[KubeClient, list[str]]]:
    """Yield a client for a server that sends these responses in order, and the recorded requests."""
    asked: list[str] = []
    left = list(answers)

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
            head = await reader.readuntil(b"\r\n\r\n")
            asked.append(head.split(b"\r\n", 1)[0].decode())
            writer.write(left.pop(0))
            await writer.drain()
        writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "here",
        "contexts": [{"name": "here", "context": {"cluster": "here", "user": "here"}}],
        "clusters": [{"name": "here", "cluster": {"server": f"http://127.0.0.1:{port}"}}],
        "users": [{"name": "here", "user": {"token": "t"}}],
    }
    file = folder / "config"
    file.write_text(yaml.safe_dump(config))
    client = await connect("here", str(file))
    try:
        async with server:
            yield client, asked
    finally:
        await client.close()


def said(status: str, body: bytes = b"{}", *headers: str) -> bytes:
    lines = [f"HTTP/1.1 {status}", f"Content-Length: {len(body)}", "Connection: close", *headers]
    return "\r\n".join(lines).encode() + b"\r\n\r\n" + body


def streamed(*lines: bytes) -> bytes:
    return b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + b"".join(lines)


@pytest.mark.parametrize(
    ("answer", "status", "reason", "retry_after_s"),
    [
        pytest.param(said("200 OK", b"{"), 0, "DecodeError", None, id="cut short"),
        pytest.param(
            said("200 OK"), 0, "the response is not a Kubernetes object", None, id="an empty answer"
        ),
        pytest.param(b"rubbish\r\n\r\n", 0, None, None, id="no HTTP"),
        pytest.param(said("500 Oops", b"<html>"), 500, "Oops", None, id="an error that is no Status"),
        pytest.param(said("500 Oops", b"[]"), 500, "Oops", None, id="an error that is a list"),
        pytest.param(said("409 Conflict", b'{"reason": "Conflict"}'), 409, "Conflict", None, id="a Status"),
        pytest.param(
            said("429 Too Many Requests", b"{}", "Retry-After: 7"),
            429,
            "Too Many Requests",
            7.0,
            id="asked to wait",
        ),
        pytest.param(
            said("503 X", b"{}", "Retry-After: Mon"), 503, "X", None, id="asked to wait until some day"
        ),
    ],
)
async def test_unexpected_responses(
    tmp_path: Path, answer: bytes, status: int, reason: str | None, retry_after_s: float | None
) -> None:
    async with answering(tmp_path, answer) as (client, _):
        with pytest.raises(KubeError) as fault:
            await client.get(CONFIG_MAP, "a", "ns")
    assert fault.value.status == status
    assert reason in {None, fault.value.reason}
    assert fault.value.retry_after_s == retry_after_s


async def test_api_error_messages_are_reported_and_truncated(tmp_path: Path) -> None:
    body = b'{"reason": "NotFound", "message": "namespaces \\"x\\" not found%s"}' % (b"." * 1000)
    async with answering(tmp_path, said("404 Not Found", body)) as (client, _):
        with pytest.raises(KubeError, match='404 NotFound: namespaces "x" not found') as fault:
            await client.get(CONFIG_MAP, "a", "ns")
    assert len(str(fault.value)) < 300
    assert fault.value.brief == "404 NotFound"


async def test_a_long_list_is_read_page_by_page(tmp_path: Path) -> None:
    pages = (
        b'{"items": [{"metadata": {"name": "a"}}], "metadata": {"continue": "more", "resourceVersion": "7"}}',
        b'{"items": [{"metadata": {"name": "b"}}], "metadata": {"resourceVersion": "7"}}',
    )
    async with answering(tmp_path, *(said("200 OK", page) for page in pages)) as (client, asked):
        found = await client.list(CONFIG_MAP, "ns")
    assert [item["metadata"]["name"] for item in found.items] == ["a", "b"]
    assert found.resource_version == "7"
    assert "continue=more" in asked[1]


@pytest.mark.parametrize(
    "answer",
    [
        pytest.param(b"{}", id="nothing"),
        pytest.param(b'{"kind": "Status", "metadata": {}, "status": "Success"}', id="something else"),
        pytest.param(b'{"items": [{}], "metadata": {"resourceVersion": "7"}}', id="objects that are none"),
        pytest.param(b'{"items": [], "metadata": {}}', id="no version"),
    ],
)
async def test_a_malformed_list_is_not_treated_as_empty(tmp_path: Path, answer: bytes) -> None:
    """Treating a malformed list as empty would delete every overlay."""
    async with answering(tmp_path, said("200 OK", answer)) as (client, _):
        with pytest.raises(KubeError, match="the response is not a Kubernetes list"):
            await client.list(CONFIG_MAP, "ns")


async def test_an_empty_list_is_valid(tmp_path: Path) -> None:
    answer = b'{"items": null, "metadata": {"resourceVersion": "7"}}'
    async with answering(tmp_path, said("200 OK", answer)) as (client, _):
        assert (await client.list(CONFIG_MAP, "ns")).items == ()


async def test_a_deletion_that_is_refused_is_a_fault(tmp_path: Path) -> None:
    async with answering(tmp_path, said("403 Forbidden")) as (client, _):
        with pytest.raises(KubeError, match="403 Forbidden"):
            await client.delete(CONFIG_MAP, "a", "ns")


async def changes(client: KubeClient) -> Sequence[WatchEvent]:
    return [change async for change in client.watch(CONFIG_MAP, "1", "ns")]


async def test_events_may_come_in_any_pieces(tmp_path: Path) -> None:
    lines = b'{"type": "ADDED", "object": {"metadata": {"name": "a", "resourceVersion": "2"}}}\n\n{"type": "BOOKMARK", "object": {}}\n'
    async with answering(tmp_path, streamed(lines)) as (client, _):
        found = await changes(client)
    assert [(change.verb, change.resource_version) for change in found] == [("ADDED", "2"), ("BOOKMARK", "")]


@pytest.mark.parametrize(
    ("line", "status"),
    [
        pytest.param(b"{\n", 0, id="no JSON"),
        pytest.param(b"[]\n", 0, id="no event"),
        pytest.param(b'{"type": "ADDED"}\n', 0, id="an event without an object"),
        pytest.param(b'{"type": "ADDED", "object": {}}\n', 0, id="an object without a name"),
        pytest.param(b'{"type": "ERROR", "object": {"code": 410, "reason": "Expired"}}\n', 410, id="too old"),
        pytest.param(b'{"type": "ERROR", "object": {}}\n', 0, id="an error that says nothing"),
        pytest.param(b"x" * (5 * 1024 * 1024), 0, id="a line without end"),
    ],
)
async def test_odd_events_end_a_watch(tmp_path: Path, line: bytes, status: int) -> None:
    async with answering(tmp_path, streamed(line)) as (client, _):
        with pytest.raises(KubeError) as fault:
            await changes(client)
    assert fault.value.status == status


RUBBISH = """\
clusters: [{name: c, cluster: {server: "https://127.0.0.1:1", certificate-authority-data: aGVsbG8=}}]
users: [{name: u, user: {}}]
contexts: [{name: here, context: {cluster: c, user: u}}]
"""


@pytest.mark.parametrize(
    ("text", "said"),
    [
        pytest.param("hunter2", "is not a valid kubeconfig", id="another file"),
        pytest.param("- 1", "is not a valid kubeconfig", id="a list"),
        pytest.param("", "is not a valid kubeconfig", id="nothing"),
        pytest.param("{", "is not a valid kubeconfig", id="no YAML"),
        pytest.param(RUBBISH, "config: NO_CERTIFICATE_OR_CRL_FOUND", id="a CA that is none"),
    ],
)
async def test_an_invalid_kubeconfig_is_named_without_its_content(
    tmp_path: Path, text: str, said: str
) -> None:
    file = tmp_path / "config"
    file.write_text(text)
    with pytest.raises(KubeError) as refused:
        await connect("here", str(file))
    assert said in refused.value.reason
    assert "hunter2" not in refused.value.reason


async def test_outside_a_cluster_the_error_names_the_missing_setting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    with pytest.raises(KubeError, match="pass --kubeconfig or --context"):
        await connect()


async def test_credentials_are_reloaded_after_a_401(tmp_path: Path) -> None:
    async def handle(request: web.BaseRequest) -> web.Response:
        status = 200 if request.headers["Authorization"] == "Bearer new" else 401
        return web.json_response({"metadata": {"name": "a"}}, status=status)

    token, file = tmp_path / "token", tmp_path / "config"
    token.write_text("old")
    async with RawTestServer(handle) as server:
        config = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{server.port}"}}],
            "users": [{"name": "u", "user": {"tokenFile": str(token)}}],
        }
        file.write_text(yaml.safe_dump(config))
        client = await connect("c", str(file))
        token.write_text("new")
        try:
            with pytest.raises(KubeError, match="401"):
                await client.get(CONFIG_MAP, "a", "default")
            assert await client.get(CONFIG_MAP, "a", "default") == {"metadata": {"name": "a"}}
        finally:
            await client.close()
