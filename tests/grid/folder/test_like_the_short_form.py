"""One table of requests gets the same answers from the short form and from a machine, and the same usage."""

import json
import os
import ssl
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import product

import httpx
import pytest

from grid.contract.inference import INFERENCE_PATHS, MAX_REQUEST_BYTES
from tests import reference
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import HostSite, wait_for
from tests.kit.ports import free_port

ADDRESS = f"127.248.{os.getpid() % 250}.1"
CHAT = "/v1/chat/completions"
# Each model has its own spelling of the server's URL.
SPELLINGS = {
    "m": "",
    "slash": "/",
    "v1": "/v1",
    "v1-slash": "/v1/",
    "prefix": "/team/v1",
    "endpoint": "/v1/chat/completions",
}
UPLOAD = {
    "data": {"model": "m"},
    "files": {"file": b"RIFF"},
    "headers": {"content-type": "multipart/form-data; boundary=b"},
}


class Echo(BaseHTTPRequestHandler):
    """A server without metrics, which answers with what it was sent."""

    def do_GET(self):
        self.answer(200 if self.path in ("/health", "/team/health") else 404, "{}")

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        seen = {"path": self.path, "body": sha256(body).hexdigest(), "key": self.headers["authorization"]}
        usage = {"usage": {"prompt_tokens": 7, "completion_tokens": 3}}
        if b'"stream"' not in body:
            self.answer(400 if b"refuse me" in body else 200, json.dumps(seen | usage))
            return
        events = [seen, {"choices": []} | usage] if b"include_usage" in body else [seen]
        text = "".join(f"data: {json.dumps(event)}\n\n" for event in events)
        self.answer(200, f"{text}data: [DONE]\n\n", "text/event-stream")

    def answer(self, status, text, kind="application/json"):
        self.send_response(status)
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


def requests():
    """Yield each request's method, path, arguments for httpx and expected status."""
    for path in INFERENCE_PATHS:
        yield "POST", path, {"json": {"model": "m"}}, 200
    for model in SPELLINGS:
        yield "POST", CHAT, {"json": {"model": model}}, 200
    yield "POST", "/v1/messages?beta=true", {"json": {"model": "m"}}, 200
    yield "POST", "/v1/audio/transcriptions", UPLOAD, 200
    yield "POST", CHAT, {"json": {"model": "m", "stream": True, "messages": []}}, 200
    yield "POST", CHAT, {"json": {"model": "m", "photos": "x" * (32 << 20)}}, 200
    yield "POST", CHAT, {"json": {"model": "m", "photos": "x" * MAX_REQUEST_BYTES}}, 413
    yield "POST", CHAT, {"json": {"model": "m", "user": "refuse me"}}, 400
    yield "POST", CHAT, {"json": {"model": "absent"}}, 404
    yield "POST", CHAT, {"json": {}}, 400
    yield "POST", CHAT, {"content": b"{"}, 400
    yield "POST", CHAT, {"json": {"model": "m"}, "headers": {"authorization": "Bearer wrong"}}, 401
    yield "POST", "/v1/fine_tuning/jobs", {"json": {"model": "m"}}, 404
    yield "POST", "/chat/completions", {"json": {"model": "m"}}, 404
    yield "GET", "/v1/files", {}, 404
    yield "GET", "/v1/models/absent", {}, 404


def outcome(response):
    """Return the status, with the code of a gateway's error or else the whole answer."""
    if response.headers["content-type"] == "text/event-stream":
        return response.status_code, response.text
    answer = response.json()
    return response.status_code, answer["error"]["code"] if "error" in answer else answer


def open_models(client):
    """Ask with requests that the server refuses, which count as no usage."""
    with suppress(httpx.TransportError):
        answers = {
            model: client.post(CHAT, json={"model": model, "user": "refuse me"}) for model in SPELLINGS
        }
        return {model for model, answer in answers.items() if answer.status_code == 400}
    return set()


def usage_of(config):
    return json.loads(
        subprocess.check_output([sys.executable, "-m", "edge", "usage", "--json", "-c", config])
    )


@pytest.mark.slow
def test_the_answers_and_the_usage_agree(tmp_path):
    with ExitStack() as stack:
        server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Echo))
        threading.Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        urls = {model: f"http://127.0.0.1:{server.server_port}{path}" for model, path in SPELLINGS.items()}

        flags = " ".join(f"--model {model}={url}" for model, url in urls.items())
        admin(tmp_path, f"init east --host {ADDRESS} --hostname {ADDRESS} {flags}")
        site = HostSite(tmp_path / "east", ADDRESS)
        stack.callback(site.kill)
        site.start()

        listen = f"127.0.0.1:{free_port()}"
        models = [{"name": model, "servers": [url]} for model, url in urls.items()]
        config = tmp_path / "short.yaml"
        config.write_text(
            json.dumps({"listen": listen, "keys_file": "east/secrets/api-keys.json", "models": models})
        )
        site.processes["short"] = subprocess.Popen(
            [sys.executable, "-m", "edge", "-c", config], stdout=subprocess.DEVNULL
        )

        key = (site.folder / "secrets/api-key.header").read_text().strip().split(": ")
        trust = ssl.create_default_context(cafile=site.folder / "public.crt")
        options = {"headers": [key], "verify": trust, "trust_env": False, "timeout": 60}
        short = stack.enter_context(httpx.Client(base_url=f"http://{listen}", **options))
        machine = stack.enter_context(httpx.Client(base_url=f"https://{ADDRESS}:9443", **options))
        wait_for(lambda: open_models(short) & open_models(machine), set(SPELLINGS))

        differences = []
        for method, path, arguments, status in requests():
            expected = outcome(short.request(method, path, **arguments))
            found = outcome(machine.request(method, path, **arguments))
            if found != expected or found[0] != status:
                differences.append(f"{method} {path}, {status}: {found}, but the short form has {expected}")
        assert not differences, "\n".join(differences)
        for gateway, model in product((short, machine), SPELLINGS):
            seen = gateway.post(CHAT, json={"model": model}).json()
            assert (seen["path"], seen["key"]) == (f"/team{CHAT}" if model == "prefix" else CHAT, None)
        for name in ("short", "edge"):
            site.processes[name].terminate()
            site.processes[name].wait(60)
    usage = usage_of(config)
    assert "v1-slash" in str(usage)
    assert usage_of(site.folder / "edge.yaml") == usage


def test_the_chart_has_the_same_defaults():
    assert reference.CHART_INFERENCE.read_text() == reference.chart_inference(), "run `make docs`"


@pytest.mark.parametrize("hostname", ["llm.example.org", "192.0.2.1", "2001:db8::1"])
def test_joining_again_says_if_the_certificate_has_another_name(tmp_path, capsys, hostname):
    admin(tmp_path, f"init east --host {ADDRESS} --hostname {hostname}")
    admin(tmp_path, f"join east --host {ADDRESS} --hostname {hostname}")
    assert "differs" not in capsys.readouterr().out
    admin(tmp_path, f"join east --host {ADDRESS} --hostname other.example.org")
    assert "public.crt differs" in capsys.readouterr().out
