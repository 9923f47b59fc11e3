"""The request of `--url` is the one that curl sends for the same flags."""

import ssl
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx
import pytest

from forge.api import open_lab
from forge.errors import UsageError
from forge.fault_run.curl_flags import request_shape
from forge.fault_run.probes import parse_url, url_probe
from tests.forge.kit.compose import HEAD, write_files


class Recorder(BaseHTTPRequestHandler):
    def record(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        names = ("Content-Type", "Host", "Accept", "X-Key", "X-Empty")
        self.server.seen.append((self.command, body, [self.headers.get_all(name) for name in names]))
        self.send_response(200)
        self.end_headers()

    do_GET = do_POST = do_PUT = record  # noqa: N815 - the names that the base class calls


@contextmanager
def recording(context=None):
    with HTTPServer(("127.0.0.1", 0), Recorder) as server:
        server.seen = []
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http{'s' if context else ''}://127.0.0.1:{server.server_port}/", server.seen
        server.shutdown()


@pytest.fixture
def send(tmp_path, monkeypatch):
    files = {
        "forge.yaml": HEAD % "lab" + "spec: {}",
        "body": "a=1\r\nb=ü\n",
        "head": "X-Key: 1\r\n\r\nX-Key: 2\r\n",
    }
    write_files(tmp_path, files)
    monkeypatch.chdir(tmp_path)

    def send(url, flags=(), insecure=False):
        given = {
            name: [v for flag, v in flags if flag == name] for name in ("-X", "-H", "-d", "--data-binary")
        }
        method, headers, data, binary = given.values()
        shape = request_shape(next(iter(method), None), headers, data, binary, insecure=insecure)
        with url_probe(open_lab(tmp_path), parse_url(url), 60, shape) as probe:
            probe()

    return send


@pytest.mark.needs("curl")
@pytest.mark.parametrize(
    "flags",
    [
        [("-H", "X-Key:  a: b"), ("-H", "Host: shop.test"), ("-H", "X-Empty;"), ("-H", "Accept:")],
        [("-H", "@head")],
        [("-d", "a=1"), ("-d", "@body")],
        [("-d", "")],
        [("-X", "PUT"), ("--data-binary", "@body"), ("-H", "content-type: application/json")],
    ],
    ids=str,
)
def test_the_request_is_curls(send, flags):
    with recording() as (url, seen):
        words = [word for flag in flags for word in flag]
        subprocess.run(["curl", "-sS", "--noproxy", "*", *words, url], check=True)
        send(url, flags)
    assert seen[1] == seen[0]


@pytest.mark.needs("openssl")
def test_a_certificate_is_verified_unless_told_otherwise(send):
    make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=x -keyout key -out crt"
    subprocess.run(make.split(), check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("crt", "key")
    with recording(context) as (url, seen):
        with pytest.raises(httpx.ConnectError, match="CERTIFICATE_VERIFY_FAILED"):
            send(url)
        send(url, insecure=True)
    assert len(seen) == 1


@pytest.mark.parametrize(
    "flag", [("-H", "hunter2"), ("-H", "A: hunter2\nB: c"), ("-d", "@gone"), ("-X", "A B")]
)
def test_a_bad_flag_is_refused_without_its_value(send, flag):
    with pytest.raises(UsageError, match="FG0941") as refusal:
        send("unused", [flag])
    assert "hunter2" not in str(refusal.value)
    assert "--url" not in str(refusal.value)
