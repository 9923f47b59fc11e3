"""Streamed chat completions, the headline workload of `tests.bench.edge`.

This process plays both the clients and the model server. A batch of 16 requests, each with the OpenAI SDK's
headers and a 4 KB prompt, gets 300 events in vLLM's format, a usage event and [DONE]. Every stream receives its
event before the next step begins, so a proxy reads and writes each event alone however busy the machine is.
"""

import json
import os
import re
import secrets
import select
import socket
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress

import httpx

from edge.wire.chunks import LAST_CHUNK
from edge.wire.encoder import chunk
from tests.bench.edge_load import cpu_us, process_tree
from tests.bench.edge_peers import KEY, LOAD_CPU, Site, Target
from tests.bench.edge_shipped import SDK_HEAD

BATCH, EVENTS = 16, 300
_TIMEOUT_S = 60
_PROMPT = 'Explain why the "east" region was slow, and list what the on-call engineer should check.\n' * 45
_BODY = json.dumps(
    {
        "messages": [{"role": "user", "content": _PROMPT}],
        "model": "m1",
        "stream": True,
        "stream_options": {"include_usage": True},
    },
    separators=(",", ":"),
)


class ModelServer:
    """The accepting side: it requires a client certificate, and keeps connections open."""

    def __init__(self, listener: socket.socket, site: Site) -> None:
        self._listener = listener
        self._tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=site.certs / "test-ca.crt")
        self._tls.load_cert_chain(site.certs / "localhost.pem")
        self._tls.verify_mode = ssl.CERT_REQUIRED
        self.connections: list[socket.socket] = []

    def batch(self) -> list[socket.socket]:
        """Return the connections of the next `BATCH` requests."""
        asking: list[socket.socket] = []
        while len(asking) < BATCH:
            ready, _, _ = select.select([self._listener, *self.connections], [], [], _TIMEOUT_S)
            if not ready:
                raise TimeoutError(f"only {len(asking)} of {BATCH} requests arrived")
            for sock in ready:
                if sock is self._listener:
                    self._accept()
                    continue
                try:
                    _receive(sock, _is_request)
                    asking.append(sock)
                except ConnectionError, ssl.SSLError:  # the proxy closed an idle connection
                    self.connections.remove(sock)
                    sock.close()
        return asking

    def _accept(self) -> None:
        sock, _ = self._listener.accept()
        sock.settimeout(_TIMEOUT_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(ConnectionError, ssl.SSLEOFError):  # a health check
            self.connections.append(self._tls.wrap_socket(sock, server_side=True))


def measure(
    listener: socket.socket, site: Site, targets: list[Target], rounds: int
) -> Mapping[str, list[float]]:
    """Return each target's CPU microseconds per completion for every round, after one to warm up."""
    server, spent = ModelServer(listener, site), {target.name: [] for target in targets}
    with ExitStack() as running:
        running.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, {int(LOAD_CPU)})
        clients = [[running.enter_context(_client(site, each)) for _ in range(BATCH)] for each in targets]
        for _ in range(rounds + 1):
            for target, batch in zip(targets, clients, strict=True):
                pids = process_tree(target.pid)
                _complete(server, batch, 1)  # replaces the connections that expired during others' turns
                before = cpu_us(pids)
                _complete(server, batch, EVENTS)
                spent[target.name].append((cpu_us(pids) - before) / BATCH)
    for sock in server.connections:
        sock.close()
    for target in targets:
        if target.admin and (counted := _counted(target.admin)) != (rounds + 1) * BATCH * (EVENTS + 1):
            raise AssertionError(f"{target.name} miscounted: {counted} completion tokens")
    return {name: values[1:] for name, values in spent.items()}


@contextmanager
def _client(site: Site, target: Target) -> Iterator[socket.socket]:
    tls = ssl.create_default_context(cafile=site.certs / "test-ca.crt")
    plain = socket.create_connection(("127.0.0.1", target.tls_port), _TIMEOUT_S)
    with tls.wrap_socket(plain, server_hostname="localhost") as sock:
        yield sock


def _complete(server: ModelServer, clients: list[socket.socket], events: int) -> None:
    for session, client in enumerate(clients):
        trace = [secrets.randbits(64) for _ in range(3)]
        client.sendall((SDK_HEAD.replace("@KEY@", KEY) % (*trace, session, len(_BODY)) + _BODY).encode())
    upstreams = server.batch()
    for sent, awaited in _steps(events):
        for upstream in upstreams:
            upstream.sendall(sent)
        for client in clients:
            _receive(client, lambda got, awaited=awaited: awaited in got)


def _steps(events: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield each write of the model server, with the part that any proxy passes on unchanged."""
    name = secrets.token_hex(16)
    head = f"HTTP/1.1 200 OK\r\nx-request-id: {name}\r\ncontent-type: text/event-stream; charset=utf-8\r\n"
    yield f"{head}transfer-encoding: chunked\r\n\r\n".encode(), b"HTTP/1.1 200"
    shared = {
        "id": f"chatcmpl-{name}",
        "object": "chat.completion.chunk",
        "created": 1790000000,
        "model": "m1",
    }
    choice = {"index": 0, "delta": None, "logprobs": None, "finish_reason": None}
    usage = {"prompt_tokens": 1000, "total_tokens": 1000 + events, "completion_tokens": events}
    deltas = [{"choices": [choice | {"delta": {"content": f" t{n}"}}]} for n in range(events)]
    for members in (*deltas, {"choices": [], "usage": usage}):
        event = b"data: %b\n\n" % json.dumps(shared | members, separators=(",", ":")).encode()
        yield chunk(event), event
    yield chunk(b"data: [DONE]\n\n") + LAST_CHUNK, b"\r\n" + LAST_CHUNK


def _receive(sock: socket.socket, is_enough: Callable[[bytes], bool]) -> None:
    got = b""
    while not is_enough(got):
        if not (more := sock.recv(65536)):
            raise ConnectionError(f"closed after {got[:300]!r}")
        got += more


def _is_request(got: bytes) -> bool:
    head, _, body = got.partition(b"\r\n\r\n")
    length = re.search(rb"content-length: (\d+)", head, re.IGNORECASE)
    return length is not None and len(body) == int(length[1])


def _counted(admin: str) -> float:
    metrics = httpx.get(f"http://{admin}/metrics", trust_env=False).text
    return sum(
        map(float, re.findall(r'^praxis_tokens_total\{.*"completion".*\} (.+)', metrics, re.MULTILINE))
    )
