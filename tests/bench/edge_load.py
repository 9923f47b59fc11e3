"""Load several proxies with wrk in turns, and measure their CPU per request on warm connections.

Each target has its own wrk, which is paused outside its turn. Turns are short, so that all targets meet the
same machine noise and no pooled connection expires: new TLS handshakes would cost more than the requests.
"""

import math
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import psutil

from tests.bench.edge_peers import LOAD_CPU, Target, tool

_TURN_S = 0.25
_SETTLE_S = 0.03  # for the requests in flight
_WARM_UP_REQUESTS = 50  # per connection
_MAX_WARM_UP_S = 60
_PROGRESS = """
local make, count = request, 0
request = function()
  count = count + 1
  if count % 16 == 0 then io.write("#"); io.flush() end
  return make()
end
"""


@dataclass(frozen=True)
class Workload:
    """A wrk script. tls_path: the path prefix on the TLS port; None uses plain HTTP."""

    script: str
    connections: int
    tls_path: str | None = None


@dataclass(frozen=True)
class _Client:
    wrk: subprocess.Popen[bytes]
    output: Path
    connections: int
    pids: list[int]

    def requests(self) -> int:
        return 16 * self.output.read_bytes().count(b"#")

    def take_turn(self) -> float:
        """Load the target and return its CPU microseconds. Its idle timers during other turns do not count."""
        before = cpu_us(self.pids)
        self.wrk.send_signal(signal.SIGCONT)
        time.sleep(_TURN_S)
        self.wrk.send_signal(signal.SIGSTOP)
        time.sleep(_SETTLE_S)
        return cpu_us(self.pids) - before


def measure(
    workload: Workload, folder: Path, targets: list[Target], rounds: int, round_s: int
) -> Mapping[str, list[float]]:
    """Return each target's CPU microseconds per request for every round."""
    script = folder / "load.lua"
    script.write_text(workload.script + _PROGRESS)
    spent: dict[str, list[float]] = {target.name: [] for target in targets}
    with ExitStack() as running:
        clients = [running.enter_context(_client(workload, script, target)) for target in targets]
        deadline = time.monotonic() + _MAX_WARM_UP_S
        while any(client.requests() < _WARM_UP_REQUESTS * client.connections for client in clients):
            if time.monotonic() > deadline:
                print("    the machine is too busy to warm up, so these figures may include handshakes")
                break
            for client in clients:
                client.take_turn()
        for _ in range(rounds):
            before = [client.requests() for client in clients]
            turns = [[client.take_turn() for client in clients] for _ in range(round(round_s / _TURN_S))]
            for at, (values, client) in enumerate(zip(spent.values(), clients, strict=True)):
                done = client.requests() - before[at]
                values.append(sum(each[at] for each in turns) / done if done else math.nan)
    return spent


@contextmanager
def _client(workload: Workload, script: Path, target: Target) -> Iterator[_Client]:
    """Start a paused wrk, and report its failed requests at the end."""
    path, output = workload.tls_path, script.with_name(f"{target.name}.out")
    base = f"http://127.0.0.1:{target.port}" if path is None else f"https://127.0.0.1:{target.tls_port}{path}"
    count = min(workload.connections, 4) if target.slow else workload.connections
    flags = [
        "-t1",
        f"-c{count}",
        "-d1h",
        "--timeout",
        "60s",
        "-s",
        str(script),
        f"{base}/v1/chat/completions",
    ]
    with (
        output.open("wb") as stdout,
        subprocess.Popen(["taskset", "-c", LOAD_CPU, tool("wrk"), *flags], stdout=stdout) as wrk,
    ):
        try:
            wrk.send_signal(signal.SIGSTOP)
            yield _Client(wrk, output, count, process_tree(target.pid))
        finally:
            wrk.send_signal(signal.SIGCONT)
            while wrk.poll() is None:  # its main thread ends early only if it is the one to get the signal
                wrk.send_signal(signal.SIGINT)
                time.sleep(0.1)
    requests, failed = map(int, output.read_text().rpartition("RESULT")[2].split())
    if failed:
        print(f"    {failed} of {requests} failed at {target.name}")


def process_tree(pid: int) -> list[int]:
    return [pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))]


def cpu_us(pids: list[int]) -> float:
    """Read each process's CPU clock, which includes threads that have ended, by clock_getcpuclockid's ID."""
    return sum(time.clock_gettime_ns(~pid << 3 | 2) for pid in pids) / 1000
