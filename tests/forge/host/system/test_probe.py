"""Results and timeouts of TCP and HTTP probes."""

import asyncio
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from forge.host.engine import health
from forge.host.system import probe
from forge.probes import network
from tests.kit.ports import dead_port


@contextmanager
def listener(answer: bytes | None, address: str = "127.0.0.1") -> Iterator[tuple[int, list[bytes]]]:
    """Serve one connection: reply with *answer* and close, or stay silent if it is None.

    Yield the port and the received request.
    """
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    asked: list[bytes] = []
    done = threading.Event()
    with socket.socket(family) as server:
        server.bind((address, 0))
        server.listen()

        def serve() -> None:
            peer, _ = server.accept()
            with peer:
                request = peer.recv(4096)
                # bash sends its request line by line, and a close before its end would reset the connection.
                while request.startswith(b"GET") and not request.endswith(b"\r\n\r\n"):
                    request += peer.recv(4096) or b"\r\n\r\n"
                asked.append(request)
                if answer is None:
                    done.wait(30)
                else:
                    peer.sendall(answer)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield server.getsockname()[1], asked
        done.set()
        thread.join(30)


def test_tcp_passes_when_the_connection_is_accepted() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        server.listen()
        assert probe.tcp("127.0.0.1", server.getsockname()[1], 5).ok


def test_tcp_reports_connection_refused() -> None:
    result = probe.tcp("127.0.0.1", dead_port(), 5)
    assert (result.ok, result.detail) == (False, "connection refused")


def test_http_reports_connection_refused() -> None:
    assert probe.http("127.0.0.1", dead_port(), "/", 5).detail == "connection refused"


def test_https_on_a_plain_port_reports_the_tls_error() -> None:
    with listener(b"HTTP/1.1 400 Bad Request\r\n\r\n") as (port, _):
        result = asyncio.run(network.http("127.0.0.1", port, "/", 10, tls=True))
    assert not result.ok
    assert result.detail.startswith("TLS failed: ")


EARLY_HINTS = b"HTTP/1.1 103 Early Hints\r\nLink: </app.css>; rel=preload\r\n\r\n"


@pytest.mark.parametrize(
    ("answer", "ok", "detail"),
    [
        pytest.param(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", True, "HTTP 200", id="a page passes"),
        pytest.param(b"HTTP/1.0 204 \r\n\r\n", True, "HTTP 204", id="an empty answer passes"),
        pytest.param(b"HTTP/1.1 302 Found\r\nLocation: /\r\n\r\n", True, "HTTP 302", id="a redirect passes"),
        pytest.param(b"HTTP/1.1 399 x\r\n\r\n", True, "HTTP 399", id="399 passes"),
        pytest.param(b"HTTP/1.1 400 x\r\n\r\n", False, "HTTP 400", id="400 fails"),
        pytest.param(b"HTTP/1.1 503 Busy\r\n\r\n", False, "HTTP 503", id="busy fails"),
        pytest.param(b"HTTP/1.1 200\r\n", True, "HTTP 200", id="a head cut short still has its status"),
        pytest.param(
            EARLY_HINTS + b"HTTP/1.1 200 OK\r\n\r\n", True, "HTTP 200", id="early hints are skipped"
        ),
        pytest.param(EARLY_HINTS + b"HTTP/1.1 500 x\r\n\r\n", False, "HTTP 500", id="an error after hints"),
        pytest.param(EARLY_HINTS, False, "closed without a response", id="only hints fail"),
        pytest.param(b"SSH-2.0-OpenSSH\r\n", False, "the response is not HTTP", id="another protocol fails"),
        pytest.param(b"HTTP/1.1 2x0 OK\r\n\r\n", False, "the response is not HTTP", id="no number fails"),
        pytest.param(b"", False, "closed without a response", id="an end without a word fails"),
        pytest.param(b"A" * 20_000, False, "the response is not HTTP", id="a head without end is bounded"),
    ],
)
def test_http_checks_the_status_code(answer: bytes, ok: bool, detail: str) -> None:
    with listener(answer) as (port, _):
        result = probe.http("127.0.0.1", port, "/", 10)
    assert (result.ok, result.detail) == (ok, detail)


@pytest.mark.parametrize("program", health._IN_CONTAINER[:2], ids=["bash", "python"])
@pytest.mark.parametrize("interim", [b"", EARLY_HINTS * 2], ids=["plain", "after early hints"])
def test_the_programs_that_probe_inside_a_container_print_the_final_status(program, interim) -> None:
    with listener(interim + b"HTTP/1.1 503 Busy\r\n\r\n") as (port, _):
        request = probe.http_request("127.0.0.1", port, "/")
        printed = subprocess.check_output([*program, "127.0.0.1", str(port), "10", request])
    assert printed.strip() == b"HTTP/1.1 503 Busy"


def test_http_sends_the_path_and_host_header() -> None:
    with listener(b"HTTP/1.1 200 OK\r\n\r\n") as (port, asked):
        probe.http("127.0.0.1", port, "/readyz?full=1", 10)
    assert asked[0].startswith(f"GET /readyz?full=1 HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n".encode())
    assert asked[0].endswith(b"\r\n\r\n")


def test_http_speaks_ipv6() -> None:
    try:
        with listener(b"HTTP/1.1 200 OK\r\n\r\n", "::1") as (port, asked):
            assert probe.http("::1", port, "/", 10).ok
    except OSError:
        pytest.skip("this machine has no IPv6 loopback")
    assert f"Host: [::1]:{port}\r\n".encode() in asked[0]


def test_http_times_out_on_a_silent_peer() -> None:
    with listener(None) as (port, _):
        result = probe.http("127.0.0.1", port, "/", 0.2)
    assert (result.ok, result.detail) == (False, "no response within 0.2 s")


def test_http_times_out_on_a_trickling_response() -> None:
    """The deadline covers the whole request. Occasional bytes do not extend it."""
    stop = threading.Event()
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        server.listen()

        def drip() -> None:
            peer, _ = server.accept()
            with peer:
                try:
                    while not stop.wait(0.02):
                        peer.sendall(b"x")
                except OSError:
                    return

        thread = threading.Thread(target=drip, daemon=True)
        thread.start()
        begun = time.monotonic()
        result = probe.http("127.0.0.1", server.getsockname()[1], "/", 0.3)
        took = time.monotonic() - begun
        stop.set()
        thread.join(30)
    assert result.detail == "no response within 0.3 s"
    assert took < 20
