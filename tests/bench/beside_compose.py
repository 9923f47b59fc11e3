"""Forge's daily commands on 6 and 48 Compose services, beside Docker Compose and the last release.

It starts an engine of its own, so run it as root after `make real-tools`:

    tests/real/isolated .venv/bin/python -m tests.bench beside_compose

The three programs take turns, and each ratio is the median of the rounds' ratios.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from itertools import product
from pathlib import Path

from tests.forge.kit.compose import box_image, compose_environ
from tests.kit import docker_engine, release

ROUNDS = 5
IMAGE = "praxis.test/bench:1"
DEPENDENCIES = {
    "db": [],
    "cache": [],
    "queue": [],
    "api": ["db", "cache"],
    "worker": ["db", "queue"],
    "proxy": ["api"],
}
COMMANDS = {  # Forge's arguments, and Compose's
    "up": ("up", "up -d --wait"),
    "no-op up": ("up", "up -d --wait"),
    "status": ("status", "ps"),
    "service logs": ("service logs", "logs"),
    "down": ("down", "down"),
}
RESOURCE_USE = """
import resource, subprocess, sys
with subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE) as child:
    while child.stdout.read1():
        pass
used = resource.getrusage(resource.RUSAGE_CHILDREN)
print(used.ru_utime + used.ru_stime, used.ru_maxrss)
sys.exit(child.returncode)
"""
"""A small parent, because a child's peak memory begins at its parent's."""


def main() -> None:
    if reason := docker_engine.missing():
        print(f"not measured: {reason}")
        return
    home = docker_engine.start(current=True)
    try:
        box_image(home.engine, IMAGE)
        for copies, rounds in ((1, ROUNDS), (8, 3)):
            with tempfile.TemporaryDirectory() as folder:
                report(copies, measure(Path(folder), home.engine.environ(), copies, rounds))
        with tempfile.TemporaryDirectory() as folder:
            measure_attach(Path(folder), home.engine.environ())
        for megabytes in (20, 200):
            with tempfile.TemporaryDirectory() as folder:
                measure_logs(Path(folder), home.engine.environ(), megabytes)
    finally:
        docker_engine.end(home)


def report(copies: int, times: dict[tuple[str, str], list[float]]) -> None:
    title = f"{copies * len(DEPENDENCIES)} services"
    print(f"{title:14} {'time':>8} {'Compose':>8} {release.NEWEST:>8}")
    for command in COMMANDS:
        ours = times[command, "current"]
        ratios = [median_ratio(ours, times[command, peer]) for peer in ("Compose", "release")]
        print(f"{command:14} {statistics.median(ours):6.2f} s {ratios[0]:7.2f}x {ratios[1]:7.2f}x")


def measure(
    folder: Path, engine_env: dict[str, str], copies: int, rounds: int
) -> dict[tuple[str, str], list[float]]:
    project = folder / "shop"
    project.mkdir()
    (project / "compose.yaml").write_text(json.dumps({"services": services(copies)}))
    env = os.environ | engine_env | compose_environ(folder)
    env |= {"XDG_STATE_HOME": str(folder / "state"), "FORGE_RUNTIME": "docker"}
    env.pop("PYTHONDONTWRITEBYTECODE", None)
    trees = {"release": release.source(release.NEWEST), "current": release.ROOT}

    def timed(program: str, arguments: str) -> float:
        argv = [sys.executable, "-m", "forge"] if program in trees else ["docker", "compose"]
        own_env = env | {"PYTHONPATH": str(trees.get(program, ""))}
        began = time.perf_counter()
        subprocess.run([*argv, *arguments.split()], cwd=project, env=own_env, check=True, capture_output=True)
        return time.perf_counter() - began

    for tree in trees.values():
        subprocess.run([sys.executable, "-m", "compileall", "-q", tree / "forge"], check=True)
    timed("release", "config init")
    times = defaultdict(list)
    for _ in range(rounds):
        for program in ("Compose", *trees):
            for command, (of_forge, of_compose) in COMMANDS.items():
                times[command, program].append(timed(program, of_forge if program in trees else of_compose))
    return times


def measure_attach(folder: Path, engine_env: dict[str, str]) -> None:
    """Print the time of `attach` to the six services, relative to `status` on a lab of the same file."""
    env = os.environ | engine_env | compose_environ(folder)
    env |= {"XDG_STATE_HOME": str(folder / "state"), "FORGE_RUNTIME": "docker"}
    forge = [sys.executable, "-m", "forge"]
    lab, project = folder / "lab", folder / "project"

    def timed(where: Path, *argv: str) -> float:
        began = time.perf_counter()
        subprocess.run(argv, cwd=where, env=env, check=True, capture_output=True)
        return time.perf_counter() - began

    for where in (lab, project):
        where.mkdir()
        (where / "compose.yaml").write_text(json.dumps({"services": services()}))
    timed(lab, *forge, "config", "init")
    timed(lab, *forge, "up")
    timed(project, "docker", "compose", "up", "-d", "--wait")
    attach, status = [], []
    for _ in range(ROUNDS):
        attach.append(timed(project, *forge, "attach"))
        timed(project, *forge, "detach")
        status.append(timed(lab, *forge, "status"))
    ratio = median_ratio(attach, status)
    print(f"attach: {statistics.median(attach):.2f} s, {ratio:.2f}x status (goal: at most 2x)")
    timed(lab, *forge, "down")
    timed(project, "docker", "compose", "down")


def measure_logs(folder: Path, engine_env: dict[str, str], megabytes: int) -> None:
    """Print the CPU with child processes, and the largest process, for ten services' lines of 100 bytes."""
    project = folder / "logs"
    project.mkdir()
    script = f"busybox yes {'x' * 99} | busybox head -n {megabytes * 1000}"
    writers = {f"s{number}": {"image": IMAGE, "command": ["sh", "-c", script]} for number in range(10)}
    (project / "compose.yaml").write_text(json.dumps({"services": writers}))
    env = os.environ | engine_env | compose_environ(folder)
    env |= {"XDG_STATE_HOME": str(folder / "state"), "FORGE_RUNTIME": "docker"}
    forge = [sys.executable, "-m", "forge"]
    compose = ["docker", "compose"]

    def run(*argv: str) -> str:
        return subprocess.run(argv, cwd=project, env=env, check=True, capture_output=True, text=True).stdout

    def cost(program: list[str]) -> tuple[float, float]:
        seconds, kibibytes = run(sys.executable, "-IS", "-c", RESOURCE_USE, *program, "logs").split()
        return float(seconds), int(kibibytes) / 1024

    run(*forge, "config", "init")
    run(*forge, "up")
    run(*compose, "up", "-d")
    run("docker", "wait", *run("docker", "ps", "--all", "--quiet").split())
    rounds = [(*cost(forge), *cost(compose)) for _ in range(3)]
    our_cpu, our_memory, their_cpu, their_memory = map(list, zip(*rounds, strict=True))
    print(
        f"logs of {megabytes} MB: {statistics.median(our_cpu):.1f} s of CPU, "
        f"{median_ratio(our_cpu, their_cpu):.2f}x Compose; {max(our_memory):.0f} MiB against {max(their_memory):.0f}"
    )
    run(*forge, "down")
    run(*compose, "down")


def services(copies: int = 1) -> dict[str, object]:
    found = {}
    for copy, (name, needed) in product(range(copies), DEPENDENCIES.items()):
        found[f"{name}{copy}"] = {
            "image": IMAGE,
            "command": ["busybox", "sh", "-c", "echo started; trap exit TERM; busybox sleep 900 & wait"],
            "healthcheck": {"test": ["CMD", "busybox", "true"], "interval": "1s"},
            "depends_on": {f"{other}{copy}": {"condition": "service_healthy"} for other in needed},
        }
    return found


def median_ratio(ours: list[float], theirs: list[float]) -> float:
    return statistics.median(mine / other for mine, other in zip(ours, theirs, strict=True))
