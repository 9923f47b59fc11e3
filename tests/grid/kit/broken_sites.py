"""The ways in which a site breaks, with what its clients and `grid-admin status` must then get."""

import json
import threading
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.grid.kit.host_sites import edit_yaml, status, wait_for
from tests.kit.ports import dead_port


class ModelServer(ThreadingHTTPServer):
    """status: that of each completion. key: guards /v1 if set. is_up: whether its health check passes."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Call)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.reset()

    def reset(self):
        self.status = 200
        self.key = ""
        self.answer = "{}"
        self.error = {"message": "out of order"}
        self.is_up = True
        self.models = ["m"]
        self.path = "/v1/chat/completions"


class _Call(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/metrics":
            self._answer(200, "llamacpp:requests_processing 0\nllamacpp:requests_deferred 0\n")
        else:
            self._answer(200, json.dumps({"data": [{"id": name} for name in self.server.models]}))

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        code = self.server.status if self.path == self.server.path else 404
        self._answer(code, self.server.answer if code == 200 else json.dumps({"error": self.server.error}))

    def _answer(self, code, text):
        if not self.server.is_up:
            return
        has_key = self.headers["authorization"] == f"Bearer {self.server.key}"
        is_refused = self.server.key and self.path.startswith("/v1") and not has_key
        self.send_response_only(401 if is_refused else code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


@contextmanager
def model_server():
    with ModelServer() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@dataclass(frozen=True)
class Breakage:
    """server: attributes of the ModelServer. spec: fields of the provider. stopped: a process of the site."""

    phrase: str
    server: dict = field(default_factory=dict)
    spec: dict = field(default_factory=dict)
    stopped: str = ""
    serves: bool = False
    exit_code: int = 1


_OTHER_SECRET = {"bearerTokenSecretRef": {"namespace": "grid-system", "name": "other"}}
_UNPROBED = {"endpoint": f"http://127.0.0.1:{dead_port()}", "healthCheck": None, "metricsConfig": None}
_LONG = pytest.mark.long
BREAKAGES = [
    pytest.param(Breakage("status 401; the server refuses", {"key": "k"}), id="the server wants a key"),
    pytest.param(Breakage("edge gateway is not running", stopped="edge"), id="the edge is dead"),
    pytest.param(Breakage("failed: status 500", {"status": 500}), id="the server fails", marks=_LONG),
    pytest.param(Breakage("failed: status 429", {"status": 429}), id="the server sheds all", marks=_LONG),
    pytest.param(Breakage("failed: status 404", {"path": "/other"}), id="a wrong path", marks=_LONG),
    pytest.param(Breakage("m east down Unavailable", {"is_up": False}), id="the server is dead", marks=_LONG),
    pytest.param(Breakage("cannot reach the server", spec=_UNPROBED), id="no probe notices"),
    pytest.param(Breakage("gateway", stopped="provider"), id="the provider gateway is dead", marks=_LONG),
    pytest.param(
        Breakage("endpoint is not an http", spec={"endpoint": "127.0.0.1:1"}),
        id="a bad endpoint",
        marks=_LONG,
    ),
    pytest.param(
        Breakage("metricsConfig is ignored", spec={"metricsConfig": _OTHER_SECRET}, serves=True, exit_code=0),
        id="a bad metrics setting",
        marks=_LONG,
    ),
    pytest.param(
        Breakage(
            "m east drained Unavailable all",
            {"is_up": False},
            {"trafficPolicy": {"drain": "all"}},
            exit_code=0,
        ),
        id="drained and stopped",
        marks=_LONG,
    ),
]


def check_breakage(breakage, site, server, flags, sync=lambda: None):
    """Break a site with the model `m`, and mend it. *sync* carries its files to the operator and back."""
    providers = site.folder / "resources/providers.yaml"
    working = providers.read_text()

    def agrees(serves, exit_code, phrase):
        sync()
        answer = site.ask("m")
        code, output = status(*flags)
        return ((answer == "ok"), code, phrase in output) == (serves, exit_code, True) or (
            answer,
            code,
            output,
        )

    wait_for(lambda: agrees(True, 0, "m east ok Available none\n"), True)
    vars(server).update(breakage.server)
    edit_yaml(providers, lambda provider: provider["spec"].update(breakage.spec))
    if breakage.stopped:
        site.kill(breakage.stopped)
    try:
        wait_for(lambda: agrees(breakage.serves, breakage.exit_code, breakage.phrase), True)
    finally:
        server.reset()
        providers.write_text(working)
        if breakage.stopped:
            site.start(breakage.stopped)
    wait_for(lambda: agrees(True, 0, "m east ok Available none\n"), True)


def quicken(site):
    """Shorten the waits of a site that has not started yet."""
    with (site.folder / "operator.env").open("a") as settings:
        settings.write("GRID_PROBE_EVERY_S=0.3\n")
    admission = {"lastResort": "healthy", "pressure": {"recoveryHoldDown": "1s"}}
    site.edit_network(metricsRefreshInterval="1s", admissionPolicy=admission)
    providers = site.folder / "resources/providers.yaml"
    if providers.exists():
        providers.write_text(providers.read_text().replace('interval: "2s"', "interval: 300ms"))
