"""The CPU of HTTP requests on the embedded runtime, as a ratio to the same programs run directly.

    .venv/bin/python -m tests.bench embedded_cost

`ab` sends a fixed number of requests to nginx over loopback. The CPU is that of both, and of the lab's
supervisor, which relays them. nginx answers from memory, so real servers see smaller ratios. The paths take
turns, and each ratio is the median of the rounds' ratios. The goal for a new connection is 6x.
"""

import json
import os
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import psutil

from tests.bench.beside_compose import median_ratio

ROUNDS = 5
LOADS = {"new connection": ("", 1000), "keep-alive": ("-k", 4000)}  # the flags of `ab`, and its requests
NGINX = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")


@dataclass(frozen=True)
class Route:
    """One way from the client to a server.

    Attributes:
        address: The host and port that the client asks for.
        serving: The processes whose CPU counts, besides the client's.
        launcher: The command that runs the client in a service.
    """

    address: str
    serving: list[psutil.Process]
    launcher: tuple[str, ...] = ()


def main() -> None:
    if not NGINX or not shutil.which("ab"):
        print("not measured: needs nginx and ab")
        return
    costs = defaultdict(list)
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        routes = start(Path(folder), stack)
        for _ in range(ROUNDS):
            for load, (flags, requests) in LOADS.items():
                for name, route in routes.items():
                    costs[load, name].append(cpu_per_request(route, flags, requests))
    for (load, name), ours in costs.items():
        ratio = median_ratio(ours, costs[load, "direct"])
        print(f"{load:15} {name:19} {statistics.median(ours) * 1e6:5.0f} us of CPU {ratio:5.1f}x")


def start(folder: Path, stack: ExitStack) -> dict[str, Route]:
    """Start one nginx directly and one in a lab. Both end with *stack*."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        direct_port, port = one.getsockname()[1], other.getsockname()[1]
    direct = stack.enter_context(subprocess.Popen(nginx(folder / "direct", f"127.0.0.1:{direct_port}")))
    stack.callback(direct.terminate)

    services = [
        {"name": "web", "command": nginx(folder / "web", str(port)), "ports": [f"127.0.0.1:{port}:{port}"]},
        {"name": "client", "command": ["sleep", "900"]},
    ]
    lab = {
        "apiVersion": "forge.praxis.dev/v1alpha1",
        "kind": "Environment",
        "metadata": {"name": f"cost-{os.getpid()}"},
        "spec": {"services": services},
    }
    (folder / "forge.yaml").write_text(json.dumps(lab))
    forge = (sys.executable, "-m", "forge", "--runtime", "embedded", "--config", str(folder))
    stack.callback(subprocess.run, [*forge, "down"], check=True, capture_output=True)
    subprocess.run([*forge, "up"], check=True, capture_output=True)

    web = psutil.Process(int((folder / "web/nginx.pid").read_text()))
    supervisor = next(parent for parent in web.parents() if "forge.embedded.process" in parent.cmdline())
    return {
        "direct": Route(f"127.0.0.1:{direct_port}", [psutil.Process(direct.pid)]),
        "published port": Route(f"127.0.0.1:{port}", [web, supervisor]),
        "service to service": Route(f"web:{port}", [web, supervisor], (*forge, "service", "exec", "client")),
    }


def nginx(folder: Path, listen: str) -> list[str]:
    """Write the configuration of a server with one process, and return its command."""
    folder.mkdir()
    paths = " ".join(
        f"{kind}_temp_path tmp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    (folder / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; events {}\n"
        f"http {{ access_log off; keepalive_requests 1000000; {paths}\n"
        f"server {{ listen {listen}; return 200 ok; }} }}"
    )
    return [str(NGINX), "-e", "stderr", "-p", str(folder), "-c", "nginx.conf"]


def cpu_per_request(route: Route, flags: str, requests: int) -> float:
    """Return seconds. The shell reports the client's share, which leaves out the start of the launcher."""

    def serving_s() -> float:
        return sum(sum(process.cpu_times()[:2]) for process in route.serving)

    script = f"ab -q {flags} -c 4 -n {requests} http://{route.address}/ >/dev/null && LC_ALL=C times"
    before = serving_s()
    times = subprocess.check_output(
        [*route.launcher, "bash", "-c", script], stdin=subprocess.DEVNULL, text=True
    )
    client_s = sum(
        60 * int(minutes) + float(seconds) for minutes, seconds in re.findall(r"(\d+)m([\d.]+)s", times)
    )
    return (serving_s() - before + client_s) / requests
