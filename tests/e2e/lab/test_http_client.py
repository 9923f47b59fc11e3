"""The verifier's clients hide no failure, whether they send directly or through the relay."""

import json
import socket
import ssl
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from e2e.lab import http_client
from e2e.lab.http_client import Endpoint, HttpConnection
from e2e.lab.kube import ClusterClient, KubeRequestFailed
from e2e.lab.relay import RequestRelay
from e2e.steps.rejections import is_tls_rejection
from forge.host.kube.session import ApiSession
from tests.kit.certs import Authority
from tests.kit.ports import dead_port


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.server.paths.append(self.path)
        if self.path == "/hang":
            self.server.event.wait(60)
        if self.path in ("/drop", "/hang"):
            self.close_connection = True
            return
        body = self.headers["Host"].encode() + b"\xff"
        self.send_response({"/redirect": 307, "/busy": 503}.get(self.path, 200))
        self.send_header("Location", "/")
        self.send_header("Retry-After", "0")
        self.send_header("Connection", "close" if self.path == "/close" else "keep-alive")
        self.send_header("Content-Length", str(len(body) + (self.path == "/truncate")))
        self.end_headers()
        self.wfile.write(body)
        if self.path in ("/drop-when-idle", "/truncate"):
            self.connection.shutdown(socket.SHUT_WR)
            self.server.event.set()

    def log_message(self, *_):
        pass


@contextmanager
def serve(tls=None):
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.paths, server.event = [], threading.Event()
        server.endpoint = Endpoint("127.0.0.1", server.server_port, "api.grid.test", None)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.event.set()
        server.shutdown()


@pytest.fixture(scope="module", autouse=True)
def dead_proxy():
    with pytest.MonkeyPatch.context() as patch:
        for name in ("http_proxy", "https_proxy", "all_proxy"):
            patch.setenv(name, f"http://127.0.0.1:{dead_port()}")
        patch.setenv("no_proxy", "")
        yield


@pytest.fixture(scope="module", params=["direct", "relay"])
def send(request):
    with closing(RequestRelay([sys.executable])) as relay:
        yield relay.send if request.param == "relay" else http_client.send


@pytest.mark.parametrize(
    ("path", "status"), [("/", 200), ("/redirect", 307), ("/busy", 503), ("/drop", 0), ("/truncate", 0)]
)
def test_a_request_is_sent_once(send, path, status):
    with serve() as server:
        response = send(server.endpoint, "GET", path)
    assert (response.status, server.paths) == (status, [path])
    assert response.body == (b"" if path == "/drop" else b"api.grid.test\xff")
    assert is_tls_rejection(response.error) is (path == "/drop")


def test_only_a_rejected_client_is_a_tls_rejection(send, tmp_path):
    authority = Authority(tmp_path)
    leaf = authority.leaf("api.grid.test")
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.path)
    tls.load_cert_chain(leaf.certificate, leaf.key)
    tls.verify_mode = ssl.CERT_REQUIRED
    with serve(tls) as server:
        anonymous = replace(server.endpoint, ca=authority.path.read_text())
        trusted = replace(anonymous, client_pem=leaf.certificate.read_text() + leaf.key.read_text())
        assert send(trusted, "GET", "/").status == 200
        assert is_tls_rejection(send(anonymous, "GET", "/").error)
        for expected, response in (
            ("CERTIFICATE_VERIFY_FAILED", send(replace(trusted, name="other.grid.test"), "GET", "/")),
            ("ConnectionRefusedError", send(replace(trusted, port=dead_port()), "GET", "/")),
            ("TimeoutError", send(trusted, "GET", "/hang", timeout_s=0.1)),
        ):
            assert expected in response.error
            assert not is_tls_rejection(response.error)


def test_a_hanging_request_does_not_block_others(send):
    with ThreadPoolExecutor() as pool, serve() as server:
        hanging = pool.submit(send, server.endpoint, "GET", "/hang", timeout_s=60)
        assert [send(server.endpoint, "GET", "/").status for _ in range(5)] == [200] * 5
        assert not hanging.done()


def test_an_unannounced_close_fails_the_next_request():
    with serve() as server, closing(HttpConnection(server.endpoint)) as connection:
        assert [connection.send("GET", path).status for path in ("/close", "/", "/drop-when-idle")] == [
            200
        ] * 3
        assert server.event.wait(60)
        assert [connection.send("GET", "/").status for _ in range(2)] == [0, 200]


def test_a_broken_relay_is_not_a_tls_rejection():
    with serve() as server, closing(RequestRelay(["sh", "-c", "echo no such container >&2"])) as relay:
        error = relay.send(server.endpoint, "GET", "/").error
    assert error == "the relay into the lab failed: no such container"
    assert not is_tls_rejection(error)


@pytest.mark.parametrize("path", ["/redirect", "/busy", "/drop"])
def test_a_kubernetes_request_is_sent_once(tmp_path, path):
    with serve() as server:
        config = {
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a"}}],
            "clusters": [{"name": "a", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
        }
        (tmp_path / "config").write_text(json.dumps(config))
        with closing(ApiSession("a", tmp_path / "config", "a")) as session, pytest.raises(KubeRequestFailed):
            ClusterClient("a", session.client().client).get(path)
    assert server.paths == [path]
