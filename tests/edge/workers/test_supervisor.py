"""Two real worker processes behind one listener. Pausing one steers new connections to the other."""

import json
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from hashlib import sha256
from http.client import HTTPConnection, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from grid.contract.status import read_status
from tests.edge.kit.gateway_process import GatewayProcess, gateway_process, has_ended, until
from tests.edge.kit.in_process_gateway import write
from tests.kit.overlays import candidate, current, put
from tests.kit.ports import dead_port, free_port

pytestmark = pytest.mark.slow

BODY = b'{"model":"shared-model"}'
TENANTS = ("one", "two", "three")


class Backend(BaseHTTPRequestHandler):
    """Respond with the cluster's Host header."""

    def do_POST(self) -> None:
        self.rfile.read(len(BODY))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.headers["host"].encode())

    def log_message(self, *_: object) -> None:
        pass


@dataclass
class Lab:
    folder: Path
    config: dict[str, Any]
    port: int
    gateway: GatewayProcess

    def connect(self, port: int = 0) -> HTTPConnection:
        return HTTPConnection("127.0.0.1", port or self.port, timeout=60)

    def ask(self, key: str = "one", port: int = 0) -> tuple[int, str]:
        """Send a request on a new connection."""
        with self.held(key, port) as (connection, refused):
            if refused:
                return refused, ""
            connection.sendall(BODY)
            return finish(connection)

    @contextmanager
    def held(self, key: str = "one", port: int = 0) -> Iterator[tuple[socket.socket, int]]:
        """Hold a request before its body. Yield its socket, and the status if its head was refused."""
        with socket.create_connection(("127.0.0.1", port or self.port), 60) as connection:
            connection.sendall(
                b"POST /v1/chat/completions HTTP/1.1\r\nhost: edge\r\nexpect: 100-continue\r\n"
                b"authorization: Bearer key-%b\r\ncontent-length: %d\r\n\r\n" % (key.encode(), len(BODY))
            )
            status = int(connection.recv(4096).split()[1])
            yield connection, 0 if status == 100 else status

    def reload(self, outcome: str = "applied") -> None:
        before = self.gateway.metric("praxis_config_reloads_total", outcome=outcome)
        write(self.folder, json.dumps(self.config))
        until(lambda: self.gateway.metric("praxis_config_reloads_total", outcome=outcome) > before, outcome)

    def offer(self, content: bytes) -> None:
        put(self.folder / "overlay/grid.json", content)

    def status(self) -> Any:
        return read_status(self.gateway.admin.get("/status").content)


def finish(connection: socket.socket) -> tuple[int, str]:
    with HTTPResponse(connection) as response:
        response.begin()
        return response.status, response.read().decode()


def keys(*tenants: str) -> list[dict[str, str]]:
    return [{"sha256": sha256(f"key-{name}".encode()).hexdigest(), "tenant": name} for name in tenants]


@contextmanager
def running(tmp_path: Path, *limits: dict[str, Any], **listener: object) -> Iterator[Lab]:
    folder, port, admin = tmp_path / "edge", free_port(), free_port()
    with ThreadingHTTPServer(("127.0.0.1", 0), Backend) as backend:
        Thread(target=backend.serve_forever, args=(0.05,), daemon=True).start()
        filters = [
            {"filter": "api_key_auth", "keys": keys(*TENANTS), "failure_limit": {"rate": 0.001, "burst": 3}},
            {"filter": "request_id"},
            {"filter": "access_log"},
            *limits,
            {"filter": "json_body_field", "field": "model", "header": "X-Model"},
            {"filter": "grid_route", "overlay_file": "overlay/grid.json"},
            {"filter": "load_balancer"},
        ]
        endpoints = [f"127.0.0.1:{backend.server_port}"]
        config = {
            "listeners": [
                {"name": "main", "address": f"127.0.0.1:{port}", "filter_chains": ["main"], **listener}
            ],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [{"name": f"gateway-{site}", "host": site, "endpoints": endpoints} for site in "ab"],
            "admin": {"address": f"127.0.0.1:{admin}"},
            "runtime": {"threads": 2},
        }
        config["listeners"][0]["downstream_read_timeout_ms"] = 120_000
        put(folder / "overlay/grid.json", current([candidate("a")]))
        try:
            with gateway_process(write(folder, json.dumps(config)), admin) as gateway:
                until(lambda: gateway.metric("praxis_workers") == 2, "both workers run")
                yield Lab(folder, config, port, gateway)
        finally:
            backend.shutdown()


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    with running(tmp_path) as made:
        yield made


def test_counters_add_up_and_survive_a_workers_death(lab: Lab) -> None:
    gateway = lab.gateway

    def served() -> tuple[float, float]:
        return gateway.metric("praxis_http_requests_total"), gateway.metric(
            "praxis_upstream_first_byte_seconds_count"
        )

    assert gateway.in_each_worker(lab.ask) == [(200, "a")] * 2
    until(lambda: served() == (2, 2), "both requests are counted")
    for worker in gateway.workers():
        gateway.replace(worker)
        assert served() == (2, 2)
    assert gateway.in_each_worker(lab.ask) == [(200, "a")] * 2
    until(lambda: served() == (4, 4), "the replacements count on")
    assert gateway.metric("praxis_worker_restarts_total") == 2
    assert gateway.metric("praxis_overlay_reloads_total", outcome="accepted") == 1
    assert gateway.metric("praxis_ready") == 1
    until(
        lambda: [line["reason"] for line in gateway.lines("worker died")] == ["signal 9"] * 2,
        "both are logged",
    )


def test_reloads_reach_every_worker_and_a_replacement_inherits_the_last_good_state(lab: Lab) -> None:
    gateway, second = lab.gateway, free_port()
    lab.offer(current([candidate("b")], revision=2))
    until(lambda: gateway.in_each_worker(lab.ask) == [(200, "b")] * 2, "both follow the overlay")
    assert lab.status().serving.revision == 2

    lab.config["listeners"].append(
        {"name": "new", "address": f"127.0.0.1:{second}", "filter_chains": ["main"]}
    )
    lab.config["filter_chains"][0]["filters"].insert(3, {"filter": "concurrency_limit", "max_requests": 9})
    lab.config["clusters"][1]["host"] = "renamed"
    lab.reload()
    assert gateway.in_each_worker(lambda: lab.ask(port=second)) == [(200, "renamed")] * 2

    lab.offer(b"not an overlay")
    until(lambda: lab.status().rejections == 1, "the overlay is rejected")
    lab.config["clusters"][1]["host"] = "never"
    lab.config["listeners"][1]["address"] = f"127.0.0.1:{dead_port()}"
    lab.config["filter_chains"][0]["filters"][0]["keys"] = keys("one")
    lab.reload("rejected")
    assert "cannot bind" in gateway.admin.get("/details").json()["config"]["last_rejection"]
    gateway.replace(gateway.workers()[0])
    assert gateway.in_each_worker(lambda: lab.ask(port=second)) == [(200, "renamed")] * 2
    until(
        lambda: gateway.in_each_worker(lambda: lab.ask("two")[0] != 200) == [True] * 2, "the key is revoked"
    )

    del lab.config["listeners"][1]
    lab.reload()
    assert gateway.in_each_worker(lab.ask) == [(200, "never")] * 2

    def is_closed() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", second)) != 0

    until(is_closed, "no process keeps the removed listener")


def test_rate_and_wrong_key_limits_hold_across_workers(tmp_path: Path) -> None:
    with running(tmp_path, {"filter": "rate_limit", "mode": "per_tenant", "rate": 0.001, "burst": 3}) as lab:
        twice = lab.gateway.in_each_worker
        assert twice(lambda: [lab.ask()[0], lab.ask()[0]]) == [[200, 200], [200, 429]]
        assert twice(lambda: [lab.ask("bad")[0], lab.ask("bad")[0]]) == [[401, 401], [401, 429]]
        lab.gateway.replace(lab.gateway.workers()[0])
        assert twice(lambda: [lab.ask()[0], lab.ask("two")[0]]) == [[429, 200]] * 2


def test_concurrency_and_connection_limits_hold_across_workers_and_end_with_a_worker(tmp_path: Path) -> None:
    limit = {"filter": "concurrency_limit", "max_requests": 2, "max_per_tenant": 1}
    with running(tmp_path, limit, max_connections=3) as lab, ExitStack() as holding:
        gateway = lab.gateway
        first, second = gateway.workers()

        def connections() -> int:
            return gateway.admin.get("/details").json()["listeners"]["main"]["connections"]

        def refusal(key: str, *, open_before: int) -> int:
            until(lambda: connections() == open_before, "earlier connections have closed")
            with gateway.only(second):
                return lab.ask(key)[0]

        with gateway.only(first):
            assert holding.enter_context(lab.held("one"))[1] == 0
        assert refusal("one", open_before=1) == 429
        with gateway.only(first):
            assert holding.enter_context(lab.held("two"))[1] == 0
        assert refusal("three", open_before=2) == 429
        with gateway.only(first):
            holding.enter_context(socket.create_connection(("127.0.0.1", lab.port)))
            until(lambda: len(first.net_connections()) >= 4, "the first worker has accepted it")
        until(lambda: gateway.metric("praxis_http_active_requests") == 2, "the gauge is a sum")
        assert refusal("three", open_before=3) == 503
        gateway.replace(first)
        assert refusal("one", open_before=0) == 200


def test_least_request_counts_across_workers_and_forgets_a_dead_one(lab: Lab) -> None:
    gateway = lab.gateway
    first, second = gateway.workers()
    with socket.create_server(("127.0.0.1", 0)) as silent, ExitStack() as holding:
        lab.config["filter_chains"][0]["filters"][-2]["spread"] = "least_request"
        lab.config["clusters"][0]["endpoints"] = [f"127.0.0.1:{silent.getsockname()[1]}"]
        lab.reload()
        far = candidate("b", rank=1, selection_tier="cross_region", external=False)
        lab.offer(current([candidate("a", max_concurrency=1, external=False), far], revision=2))
        until(lambda: lab.status().serving.revision == 2, "both workers have the overlay")
        silent.settimeout(60)

        def occupy(worker: Any) -> None:
            with gateway.only(worker):
                holding.enter_context(lab.held())[0].sendall(BODY)
                holding.enter_context(silent.accept()[0])

        occupy(first)
        with gateway.only(second):
            assert lab.ask() == (200, "b")
        gateway.replace(first)
        occupy(second)


def test_one_drain_and_a_graceful_stop_for_all_workers(lab: Lab) -> None:
    gateway = lab.gateway
    assert gateway.admin.post("/drain").status_code == 202
    for worker in gateway.workers():
        gateway.replace(worker)
    until(lambda: gateway.admin.get("/readyz").text == "draining\n", "replacements keep draining")
    gateway.admin.delete("/drain")
    assert gateway.admin.get("/readyz").status_code == 200

    workers = gateway.workers()
    with ExitStack() as holding:
        held = gateway.in_each_worker(lambda: holding.enter_context(lab.held())[0])
        for process in (gateway.process, *workers):  # as systemd does
            process.send_signal(signal.SIGTERM)
        until(lambda: gateway.admin.get("/readyz").status_code == 503, "readiness fails")
        for connection in held:
            connection.sendall(BODY)
            assert finish(connection) == (200, "a")
    assert gateway.process.wait(60) == 0
    assert all(map(has_ended, workers))
    assert [line["count"] for line in gateway.lines("drained")] == [0, 0]


def test_log_lines_are_whole_and_no_worker_outlives_a_killed_supervisor(lab: Lab) -> None:
    gateway = lab.gateway
    connections = gateway.in_each_worker(lambda: served_once(lab.connect()))

    def load(connection: HTTPConnection) -> None:
        for _ in range(499):
            served_once(connection)
        connection.close()

    with ThreadPoolExecutor() as threads:
        list(threads.map(load, connections))
    until(lambda: len(gateway.lines("request")) == 1000, "every request is logged")
    assert len({line["request_id"] for line in gateway.lines("request")}) == 1000

    workers = gateway.workers()
    with lab.held():
        gateway.process.kill()
        until(lambda: all(map(has_ended, workers)), "the workers exit")


def served_once(connection: HTTPConnection) -> HTTPConnection:
    connection.request("GET", "/v1/models", headers={"authorization": "Bearer key-one"})
    connection.getresponse().read()
    return connection


def test_a_busy_address_ends_the_start_with_an_error(tmp_path: Path) -> None:
    text = f"""
    listeners: [{{name: main, address: "127.0.0.1:{dead_port()}", filter_chains: [main]}}]
    filter_chains: [{{name: main, filters: [{{filter: static_response, status: 200}}]}}]
    runtime: {{threads: 2}}
    """
    argv = [sys.executable, "-m", "edge", "-c", str(write(tmp_path, text))]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith("praxis-edge: cannot listen: Address already in use")


@pytest.mark.long
def test_a_hung_worker_is_killed_and_replaced_while_the_gateway_stays_ready(lab: Lab) -> None:
    hung = lab.gateway.workers()[0]
    hung.suspend()
    assert lab.gateway.admin.get("/readyz").status_code == 200
    until(lambda: lab.gateway.metric("praxis_worker_restarts_total") == 1, "it is replaced", 120)
    assert has_ended(hung)
