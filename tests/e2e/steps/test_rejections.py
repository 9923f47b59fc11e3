"""A rejection check passes only for the expected error."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from e2e.lab.http_client import Endpoint, send
from e2e.runner.scenario import CheckPending, ScenarioContext
from e2e.steps import rejections
from tests.kit.ports import dead_port

RUN = ScenarioContext(SimpleNamespace(send_inside=send))


@contextmanager
def answering(status: int, code: str) -> Iterator[Endpoint]:
    """A server that refuses everything with one status and code."""

    class Refusing(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            body = json.dumps({"error": {"code": code}}).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the base's own name
            """Suppress request logging."""

    server = HTTPServer(("127.0.0.1", 0), Refusing)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield Endpoint("127.0.0.1", server.server_port, "localhost", None)
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def test_the_expected_rejection_passes() -> None:
    with answering(403, "peer_not_trusted") as place:
        assert "403" in rejections.rejects("refused", lambda _: place, "peer_not_trusted")(RUN).seen


@pytest.mark.parametrize(
    ("wanted", "code"), [("peer_not_trusted", "candidate_not_served"), ("", "peer_not_trusted")]
)
def test_a_different_response_fails_the_check(wanted: str, code: str) -> None:
    with answering(403, code) as place, pytest.raises(CheckPending, match=code):
        rejections.rejects("refused", lambda _: place, wanted)(RUN)


@pytest.mark.parametrize("code", ["", "peer_not_trusted"])
def test_a_closed_port_is_not_a_rejection(code):
    place = Endpoint("127.0.0.1", dead_port(), "localhost", None)
    with pytest.raises(CheckPending, match="ConnectionRefusedError"):
        rejections.rejects("refused", lambda _: place, code)(RUN)
