"""Compare the gateway's CPU per completion and per request with nginx, HAProxy and Envoy.

Results are medians of ratios over interleaved rounds. The proxies take turns on one core; the load generator
and backend share the other. CPU time covers a target's whole process tree and excludes waiting for a core.

The headline, `completions`, is the shipped edge profile (see `edge_shipped`) on streamed chat completions (see
`edge_completions`), without and with a token quota. `sdk` sends it small requests, and `sdk32` 32 KB prompts. All
three have TLS in and mutual TLS out, and all proxies write an access log. nginx ignores the body, HAProxy and
Envoy route by its `model`, and only the gateway authenticates, limits, routes by overlay and counts tokens.

The other parts use "whole chain", the same filters with a static `router`. `streams` runs by default, without
TLS. EDGE_BENCH_ALL=1 adds `sse`, `full`, `paced`, `tls`, `large` and `first`, the interpreted build and the
bare engine. `full` saturates 64 connections, which favours the fastest proxy because it keeps the load
generator's core awake; `paced` sends every target the same rate.

Needs two cores, nginx and wrk. EDGE_BENCH_ROUNDS (4) and EDGE_BENCH_S (2) set the duration, EDGE_BENCH_STREAMS
(5000) sizes the last part, and EDGE_BENCH_ONLY selects parts by name. See `edge_peers` for EDGE_BENCH_INSTALL
and EDGE_BENCH_LITELLM, and for EDGE_BENCH_PYTHON and EDGE_BENCH_COMPILED, which select the gateway builds.
"""

import math
import os
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from tests.bench import edge_completions
from tests.bench.edge_configs import WRK
from tests.bench.edge_load import Workload, cpu_us, measure, process_tree
from tests.bench.edge_peers import (
    COMPILED,
    KEY,
    LOAD_CPU,
    MORE_PEERS,
    PEERS,
    STREAMING_PEERS,
    NotHere,
    Site,
    Start,
    Target,
    build,
    site,
    tool,
)
from tests.bench.edge_shipped import sdk_script

ROUNDS = int(os.environ.get("EDGE_BENCH_ROUNDS", "4"))
ROUND_S = int(os.environ.get("EDGE_BENCH_S", "2"))
STREAMS = 64
MANY_STREAMS = int(os.environ.get("EDGE_BENCH_STREAMS", "5000"))
WINDOW_S = 8
ALL = os.environ.get("EDGE_BENCH_ALL") == "1"
_DEFAULT_PARTS = "completions,sdk,sdk32,streams" + (",sse,full,paced,tls,large,first" if ALL else "")
PARTS = os.environ.get("EDGE_BENCH_ONLY", _DEFAULT_PARTS).split(",")
US = (
    "whole chain",
    "whole chain, compiled",
    "shipped",
    "shipped, compiled",
    "shipped, quota",
    "shipped, compiled, quota",
)
TWO_WORKERS = ", 2 workers"
WORKERS_GOAL = 1.1
AT_LEAST = {"Envoy, json": 1.0, "LiteLLM": 100.0}
"""How many times our CPU a peer is expected to take for a request."""


@dataclass(frozen=True)
class Load:
    """A benchmark workload.

    workload: None for event streams, which have their own client.
    goal: the maximum cost of the full filter chain, as a ratio to nginx.
    """

    key: str
    name: str
    unit: str
    goal: float
    workload: Workload | None
    fits: Callable[[Target], bool] = lambda target: target.port > 0


def main() -> None:
    try:
        tool("nginx"), tool("wrk"), tool("taskset")
    except NotHere as missing:
        print(f"skipped: {missing}")
        return
    if (os.cpu_count() or 1) < 2:
        print("skipped: needs two cores, one for the proxy and one for the load")
        return
    _allow_files()
    with tempfile.TemporaryDirectory() as name, ExitStack() as running:
        folder = Path(name)
        behind = running.enter_context(site(folder))
        print(f"gateway: {build(compiled=COMPILED)}")
        print(f"{ROUNDS} rounds of {ROUND_S} s; load average {os.getloadavg()[0]:.1f}", flush=True)
        if "completions" in PARTS:
            _completions(behind)
        if PARTS == ["completions"]:
            return
        targets = _start(running, behind, (*PEERS, *(MORE_PEERS if ALL else ())))
        for load in _loads():
            if load.key in PARTS:
                sleep = [target for target in targets if not target.polls]
                fit = [target for target in sleep if load.fits(target)]
                _report(
                    load,
                    measure(load.workload, folder, fit, ROUNDS, ROUND_S)
                    if load.workload
                    else _measure_chunks(fit),
                )
        targets = [target for target in targets if target.port]
        if "first" in PARTS:
            _first_chunk(behind, targets)
        if "streams" in PARTS:
            _many_streams(behind, targets)


def _completions(behind: Site) -> None:
    """Run the headline on proxies of its own, since this process is their backend."""
    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as running:
        own = replace(behind, folder=behind.folder / "completions", tls_backend=listener.getsockname()[1])
        own.folder.mkdir()
        targets, batches = _start(running, own, STREAMING_PEERS), 3 * ROUNDS
        name = f"Streamed completions of {edge_completions.EVENTS} events, {batches} batches, TLS in, mutual TLS out"
        _report(
            Load("completions", name, "stream", 1.5, None),
            edge_completions.measure(listener, own, targets, batches),
        )


def _start(running: ExitStack, behind: Site, peers: tuple[Start, ...]) -> list[Target]:
    targets = []
    for make in peers:
        try:
            targets.append(running.enter_context(make(behind)))
        except NotHere as missing:
            print(f"left out: {missing}")
    return targets


def _measure_chunks(targets: list[Target]) -> Mapping[str, list[float]]:
    """Return each target's CPU microseconds per chunk for every round, after one to warm up."""
    rounds = [[_chunks(target, seconds) for target in targets] for seconds in (1, *[ROUND_S] * ROUNDS)]
    return {target.name: [each[at] for each in rounds[1:]] for at, target in enumerate(targets)}


def _report(load: Load, spent: Mapping[str, list[float]]) -> None:
    base = spent["nginx"]
    print(f"\n  {load.name}")
    for name, values in spent.items():
        ratio = statistics.median(value / other for value, other in zip(values, base, strict=True))
        spread = f"{min(values):.1f}..{max(values):.1f}"
        line = f"    {name:29} {statistics.median(values):9.1f} us/{load.unit} ({spread:>15})  {ratio:6.2f} x nginx"
        print(line + (_verdict(ratio, load.goal) if name in US else ""), flush=True)

    for us in US:
        if {us, us + TWO_WORKERS} <= spent.keys():
            times = statistics.median(
                two / one for two, one in zip(spent[us + TWO_WORKERS], spent[us], strict=True)
            )
            print(f"    two workers take {times:.2f} x one{_verdict(times, WORKERS_GOAL)}")
    for name, least in AT_LEAST.items():
        for us in US:
            if {name, us} <= spent.keys() and load.unit == "request":
                times = statistics.median(p / own for p, own in zip(spent[name], spent[us], strict=True))
                print(f"    {name} takes {times:.2f} x our {us}   goal {least:g}: {_met(times >= least)}")


def _verdict(found: float, goal: float) -> str:
    return f"   goal {goal:g}: {'met' if found <= goal else 'missed'}"


def _loads() -> list[Load]:
    """Define the workloads. LiteLLM runs only the first."""
    paced = "delay = function() return math.random(4, 16) end"

    def quick(target: Target) -> bool:
        return target.port > 0 and not target.slow

    def sdk(key: str, name: str, prompt_bytes: int) -> Load:
        workload = Workload(sdk_script(KEY, prompt_bytes), 64, tls_path="")
        return Load(
            key,
            f"SDK traffic, {name}, 64 connections, TLS in, mutual TLS out",
            "request",
            2.5,
            workload,
            lambda t: t.sdk,
        )

    def fixed(key: str, size: int, connections: int, delay: str = "") -> Workload:
        script = WRK.format(key=KEY, size=size, delay=delay)
        return Workload(script, connections, "/tls" if key == "tls" else None)

    return [
        sdk("sdk", "1 KB prompts", 1000),
        sdk("sdk32", "32 KB prompts", 32_000),
        Load("full", "1 KB, 64 connections, full", "request", 2.0, fixed("full", 900, 64)),
        Load(
            "paced",
            "1 KB, 64 connections, paced",
            "request",
            2.0,
            fixed("paced", 900, 64, paced),
            quick,
        ),
        Load(
            "tls",
            "1 KB, 32 connections, TLS in, mutual TLS out",
            "request",
            2.0,
            fixed("tls", 900, 32),
            lambda target: target.port > 0 and target.tls_port > 0,
        ),
        Load(
            "large",
            "1 MB, 4 connections",
            "request",
            1.2,
            fixed("large", 1_000_000, 4),
            lambda target: target.port > 0 and target.large,
        ),
        Load("sse", f"SSE, {STREAMS} streams, a chunk each 10 ms", "chunk", 1.3, None, quick),
    ]


def _chunks(target: Target, seconds: int) -> float:
    pids = process_tree(target.pid)
    before = cpu_us(pids)
    done = int(_part("chunks", target.port, STREAMS, seconds))
    return (cpu_us(pids) - before) / done if done else math.nan


def _first_chunk(behind: Site, targets: list[Target]) -> None:
    """Measure the first-chunk latency that each proxy adds to sequential requests."""
    rounds: dict[str, list[float]] = {}
    for _ in range(ROUNDS):
        direct = float(_part("first", behind.sse, ROUND_S).split()[0])
        for target in targets:
            if not target.slow:
                rounds.setdefault(target.name, []).append(
                    float(_part("first", target.port, ROUND_S).split()[0]) - direct
                )
    added = {name: statistics.median(values) for name, values in rounds.items()}
    print("\n  first chunk of a stream, added to the backend's own (median of rounds' medians)")
    for name, values in rounds.items():
        line = (
            f"    {name:21} {added[name] * 1000:9.0f} us ({min(values) * 1000:.0f}..{max(values) * 1000:.0f})"
        )
        ours = name.startswith(US[0])
        print(line + (f"   goal: nginx's, {_met(added[name] <= added['nginx'])}" if ours else ""))


def _many_streams(behind: Site, targets: list[Target]) -> None:
    """Measure concurrent streams in one round per proxy, because earlier traffic distorts memory use."""
    print(f"\n  {MANY_STREAMS} streams, an event a second each (PSS a stream; delay of an event)")
    median, p99 = _delays(behind.sse, None)[1:]
    print(f"    {'backend itself':21} {'':13} median {median:7.1f} ms, 99th percentile {p99:7.1f} ms")
    for target in targets:
        if target.slow or target.polls:
            continue
        kib, median, p99 = _delays(target.port, target)
        line = f"    {target.name:21} {kib:9.1f} KiB median {median:7.1f} ms, 99th percentile {p99:7.1f} ms"
        goal = f"   goals 10 KiB: {_met(kib <= 10)}, 10 ms: {_met(p99 <= 10)}"
        print(line + (goal if target.name in US else ""), flush=True)


def _delays(port: int, target: Target | None) -> tuple[float, float, float]:
    """Return KiB per stream, and the median and p99 delay in milliseconds."""
    before = _pss_kib(target.pid) if target else 0
    argv = _argv("delays", port, MANY_STREAMS, WINDOW_S)
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as running:
        assert running.stdout is not None
        if running.stdout.readline().strip() != "ready":
            return (float("nan"),) * 3
        grown = (_pss_kib(target.pid) if target else 0) - before
        _, median, p99 = running.stdout.read().split()
    return grown / MANY_STREAMS, float(median), float(p99)


def _met(holds: bool) -> str:
    return "met" if holds else "missed"


def _part(name: str, port: int, *rest: object) -> str:
    return subprocess.run(_argv(name, port, *rest), stdout=subprocess.PIPE, text=True, check=True).stdout


def _argv(name: str, port: int, *rest: object) -> list[str]:
    argv = [sys.executable, "-m", "tests.bench.edge_parts", name, str(port), KEY, *map(str, rest)]
    return ["taskset", "-c", LOAD_CPU, *argv]


def _pss_kib(pid: int) -> float:
    total = 0
    for each in process_tree(pid):
        rollup = Path(f"/proc/{each}/smaps_rollup").read_text()
        total += int(rollup.partition("\nPss:")[2].split()[0])
    return total


def _allow_files() -> None:
    """Raise the open file limit to its maximum for this process and its children."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


if __name__ == "__main__":
    main()
