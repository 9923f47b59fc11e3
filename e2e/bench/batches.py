"""Run a batch of workloads: all seeds and arms (compared routers) at once, on fresh servers."""

import asyncio
import secrets
import ssl
import threading
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial

import aiohttp
import uvloop

from e2e.bench import haproxy, prompts, router, servers, traces
from e2e.bench.client import Client
from e2e.bench.stats import Arm, Run
from e2e.bench.workloads import LOST_SITE, SHARED_SITE, SITES, TRACE, Schedule, Workload, generate
from e2e.lab.grid_lab import GATEWAY_PORT, GridLab, LabUnavailable
from e2e.lab.http_client import Endpoint, send
from forge.errors import ForgeError
from grid.contract.overlay import Admission
from grid.contract.parse import parse

_READY_S, _REQUEST_S = 240.0, 150.0
# An overlay file on disk does not prove that the gateways have loaded it and their topology. The run waits
# this long for them.
_SETTLE_S = 2.0


class Interrupted(Exception):
    """The user stopped the benchmark."""


def plan(
    workloads: Sequence[Workload],
    seeds: Sequence[int],
    arms: Sequence[Arm],
    trace: Sequence[traces.Entry] = (),
) -> list[list[Run]]:
    """Make a benchmark run for each workload, seed and arm (compared router), and group them into batches.

    The runs of a batch are measured at the same time. A random suffix keeps their names apart from those of
    earlier benchmarks.
    """
    batches: dict[int, list[Run]] = {}
    token = secrets.token_hex(2)
    for workload in workloads:
        for seed in seeds:
            schedule = _schedule(workload, seed, trace)
            batches.setdefault(workload.batch, []).extend(
                Run(f"{workload.name}-{seed}-{arm}-{token}", workload, seed, arm, schedule) for arm in arms
            )
    return [batches[number] for number in sorted(batches)]


def _schedule(workload: Workload, seed: int, trace: Sequence[traces.Entry]) -> Schedule:
    if workload is TRACE:
        return traces.replay(trace, seed)
    return prompts.generate(workload, seed) if workload.prompts else generate(workload, seed)


def _unless_ready(started: router.Router) -> list[str]:
    return [] if started.is_ready() else [started.url]


@dataclass
class Batch:
    """Benchmark runs that are measured at the same time. `measure` fills in their outcomes.

    Attributes:
        router_command: The words of the `--router` command, which starts the user's own router.
    """

    lab: GridLab
    runs: Sequence[Run]
    cancel: threading.Event
    router_command: Sequence[str] = ()
    _addresses: Mapping[str, str] = field(default_factory=dict)
    _urls: dict[tuple[str, str], str] = field(default_factory=dict)
    _peer_kills: dict[str, list[Callable[[], None]]] = field(default_factory=dict)

    def measure(self) -> None:
        """Start the simulators, edges and compared routers, send every run's requests, and clean up.

        Raises Interrupted, LabUnavailable, ForgeError or KubeRequestFailed.
        """
        self._stop_if_cancelled()
        edges = sorted({edge for run in self.runs for edge in run.workload.edges})
        with ExitStack() as stack:
            servers.remove_all(self.lab)  # left by a command that was killed
            stack.callback(servers.remove_all, self.lab)
            self._start_servers()
            stack.callback(self.lab.api.stop, *edges, grace=1)
            if self.runs[0].workload.loses:
                stack.callback(self.lab.api.fault.restore)
            self._stop_if_cancelled()
            self.lab.api.start(*edges)
            self._stop_if_cancelled()
            self._find_edges(edges)
            for edge in edges:
                self._start_haproxy(edge, stack)
            self._start_routers(stack)
            self._wait("providers to open", self._closed_providers)
            self.cancel.wait(_SETTLE_S)
            self._stop_if_cancelled()
            uvloop.run(self._drive())

    def _stop_if_cancelled(self) -> None:
        if self.cancel.is_set():
            raise Interrupted

    def _names(self, arm: Arm | None = None) -> set[str]:
        runs = [run for run in self.runs if arm in (None, run.arm)]
        return {servers.name_of(run, server) for run in runs for server in run.schedule.servers}

    def _wait(self, what: str, missing: Callable[[], Collection[str]]) -> None:
        self._stop_if_cancelled()
        deadline = time.monotonic() + _READY_S
        while left := missing():
            if self.cancel.wait(1):
                raise Interrupted
            if time.monotonic() > deadline:
                raise LabUnavailable(f"waited {_READY_S:.0f} s for {len(left)} {what}, such as {min(left)}")

    def _start_servers(self) -> None:
        for run in self.runs:
            self._stop_if_cancelled()
            servers.start(self.lab, run)
        self._wait("simulators to start", lambda: self._names() - set(servers.ready_addresses(self.lab)))
        self._addresses = servers.ready_addresses(self.lab)
        self._wait("simulators to answer this machine, which needs a route to the lab", self._silent_servers)
        for run in self.runs:
            self._stop_if_cancelled()
            if run.arm == "grid":
                servers.offer(self.lab, run, self._addresses)

    def _silent_servers(self) -> list[str]:
        for address in self._addresses.values():
            self._stop_if_cancelled()
            host, _, port = address.partition(":")
            if send(Endpoint(host, int(port), host, None), "GET", "/health", "", 2.0).status != 200:
                return [address]
        return []

    def _closed_providers(self) -> set[str]:
        closed = set()
        for site in ("front", SITES[0]):
            overlay = parse((self.lab.state / "runtime" / "edge" / site / "grid-config.json").read_bytes())
            opened = {
                c.cluster for c in overlay.candidates if c.fresh and c.admission is Admission.NEW_AND_EXISTING
            }
            closed |= self._names("grid") - opened
        return closed

    def _find_edges(self, edges: Collection[str]) -> None:
        for row in self.lab.api.status().rows:
            if row.key.kind == "service" and row.key.name in edges and row.live:
                url = f"https://{row.live.address}:{GATEWAY_PORT}"
                self._urls |= {(run.name, row.key.name): url for run in self.runs if run.arm == "grid"}

    def _start_haproxy(self, edge: str, stack: ExitStack) -> None:
        pools = {
            run.name: self._pool(run)
            for run in self.runs
            if run.arm == "haproxy" and edge in run.workload.edges
        }
        if pools:
            process, urls = stack.enter_context(haproxy.running(pools))
            self._peer_kills.setdefault(edge, []).append(process.kill)
            self._urls |= {(name, edge): url for name, url in urls.items()}

    def _start_routers(self, stack: ExitStack) -> None:
        """Start a `--router` process for each run and edge.

        They start one after another, so that none takes the next one's port.
        """
        for run in self.runs:
            if run.arm != "router":
                continue
            for edge in run.workload.edges:
                started = stack.enter_context(router.running(self.router_command, run.name, self._pool(run)))
                self._peer_kills.setdefault(edge, []).append(started.kill)
                self._urls[run.name, edge] = started.url
                self._wait("router to answer", partial(_unless_ready, started))

    def _pool(self, run: Run) -> list[str]:
        return [self._addresses[servers.name_of(run, server)] for server in run.schedule.servers]

    async def _drive(self) -> None:
        keys = {name: self.lab.api.secret(f"{name}-api-key").decode().strip() for name in ("big", "small")}
        connector = aiohttp.TCPConnector(
            limit=0, ssl=ssl.create_default_context(cadata=self.lab.ca_pem("public-ca"))
        )
        timeout = aiohttp.ClientTimeout(_REQUEST_S)
        async with (
            aiohttp.ClientSession(connector=connector, timeout=timeout) as http,
            asyncio.TaskGroup() as group,
        ):
            began = time.monotonic()
            tasks = [group.create_task(self._inject_fault(began))]
            for run in self.runs:
                urls = [self._urls[run.name, edge] for edge in run.workload.edges]
                shared = f"http://{self._addresses[f'{run.name}-{SHARED_SITE}']}"
                tasks.append(group.create_task(Client(http, keys, run, urls, shared, began).play()))
            while (await asyncio.wait(tasks, timeout=0.5))[1] and not self.cancel.is_set():
                pass
            for task in tasks:
                task.cancel()
        self._stop_if_cancelled()
        if failure := tasks[0].result():
            raise failure

    async def _inject_fault(self, began: float) -> ForgeError | None:
        """Kill an edge or a region when the workload's second phase starts, if its `loses` asks for that.

        A ForgeError is returned instead of raised, because the task group would wrap it.
        """
        workload = self.runs[0].workload
        if workload.loses is None:
            return None
        simulators = (f"{run.name}-{LOST_SITE}" for run in self.runs)
        region = [
            f"{LOST_SITE}/grid-system/deployment/{name}"
            for name in ("provider-gateway", "grid-operator", *simulators)
        ]
        targets = [workload.edges[0]] if workload.loses == "edge" else region
        await asyncio.sleep(workload.burst[0])
        start = time.monotonic() - began
        try:
            await asyncio.to_thread(self.lab.api.fault.kill, *targets)
        except ForgeError as failed:
            return failed
        for kill in self._peer_kills.get(targets[0], ()):
            kill()
        for run in self.runs:
            run.kill = (start, time.monotonic() - began)
        return None
