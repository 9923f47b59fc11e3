"""Run `praxis-edge` as a real process, and steer requests to one of its workers."""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import psutil
from prometheus_client.parser import text_string_to_metric_families

_CLIENT_TIMEOUT_S = 60


def until(holds: Callable[[], object], what: str, within_s: float = 60.0) -> None:
    """Wait until *holds()* is true. A connection error counts as false."""
    deadline = time.monotonic() + within_s
    while True:
        with suppress(httpx.TransportError):
            if holds():
                return
        assert time.monotonic() < deadline, f"not in {within_s} s: {what}"
        time.sleep(0.02)


def has_ended(process: psutil.Process) -> bool:
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@dataclass
class GatewayProcess:
    """A gateway, a client of its admin address, and the file that has its standard output."""

    process: subprocess.Popen[bytes]
    admin: httpx.Client
    output: Path

    def workers(self) -> list[psutil.Process]:
        return [psutil.Process(pid) for pid in self.admin.get("/details").json()["workers"]]

    def metric(self, name: str, **labels: str) -> float:
        """Return the sum of the series with these labels."""
        return sum(
            sample.value
            for family in text_string_to_metric_families(self.admin.get("/metrics").text)
            for sample in family.samples
            if sample.name == name and labels.items() <= sample.labels.items()
        )

    def lines(self, message: str) -> list[dict[str, Any]]:
        lines = map(json.loads, self.output.read_text().split("\n")[:-1])
        return [line for line in lines if line["msg"] == message]

    @contextmanager
    def only(self, chosen: psutil.Process) -> Iterator[None]:
        """Pause the other workers, so that *chosen* accepts every new connection."""
        others = [worker for worker in self.workers() if worker != chosen]
        for worker in others:
            worker.suspend()
        try:
            until(lambda: all(w.status() == psutil.STATUS_STOPPED for w in others), "the others are paused")
            yield
        finally:
            for worker in others:
                worker.resume()

    def in_each_worker(self, action: Callable[[], Any]) -> list[Any]:
        results = []
        for worker in self.workers():
            with self.only(worker):
                results.append(action())
        return results

    def replace(self, worker: psutil.Process) -> psutil.Process:
        """Kill *worker* and return its replacement."""
        before = {each.pid for each in self.workers()}

        def new() -> set[int]:
            return set(self.admin.get("/details").json()["workers"]) - before

        worker.kill()
        until(new, "a new worker starts")
        return psutil.Process(new().pop())


@contextmanager
def gateway_process(file: Path, admin_port: int, source: Path | None = None) -> Iterator[GatewayProcess]:
    """Start a gateway and wait until it is ready. source: another tree of the project to run it from."""
    output = file.parent.with_name(f"{file.parent.name}.log")
    argv = [sys.executable, "-m", "edge", "-c", str(file)]
    with (
        output.open("wb") as stdout,
        subprocess.Popen(argv, stdout=stdout, cwd=source) as process,
        httpx.Client(base_url=f"http://127.0.0.1:{admin_port}", timeout=_CLIENT_TIMEOUT_S) as admin,
    ):
        try:
            until(lambda: process.poll() is not None or admin.get("/readyz").is_success, "it is ready")
            assert process.poll() is None, output.read_text()
            yield GatewayProcess(process, admin, output)
        finally:
            process.kill()
