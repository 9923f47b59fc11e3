"""A day with the grid-edge lab on real KIND, beside release 0.3.0 and a bare `kind create` of three clusters.

    make real-tools
    tests/real/isolated .venv/bin/python -m tests.bench lab_loop

Each step ends when both edges have answered a chat request. CPU seconds are those of the whole machine, so
nothing else may run. The images are built before the first round.

LAB_LOOP_METALLB names a folder with MetalLB's manifest, as `metallb.yaml`, and its saved images, as `*.tar`.
Without it the tests' stand-in runs, which is lighter.
"""

import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from e2e.lab.grid_lab import GridLab
from forge.host.engine import Engine
from tests.e2e.kit import grid_labs
from tests.kind import fixtures, image, official
from tests.kit import docker_engine, praxis_image, release, wheelhouse

ROUNDS = int(os.environ.get("LAB_LOOP_ROUNDS", "3"))
GOALS = [
    ("edit, 3 pods", "0.3.0: edit", 0.15),
    ("edit, 13 containers", "0.3.0: edit", 0.3),
    ("resume", "0.3.0: start", 0.05),
    ("no-op up", "0.3.0: no-op up", 0.5),
    ("up", "kind create", 2.2),
    ("up, cached nodes", "kind create", 2.2),
]
TIMES = defaultdict(list)
"""By step, its wall and CPU seconds in each round."""


class Arm:
    """A copy of a source tree, whose own Forge runs its own lab."""

    def __init__(self, tree: Path, folder: Path, engine: Engine, node: str) -> None:
        self.tree = tree
        self.folder = folder
        ignore = shutil.ignore_patterns(".forge", "__pycache__")
        for name in ("forge", "grid", "edge", "e2e", "requirements", "environments"):
            shutil.copytree(tree / name, folder / name, ignore=ignore)
        for file in filter(Path.is_file, tree.iterdir()):
            shutil.copy(file, folder)
        wheelhouse.make(folder / "wheelhouse")
        self.config = folder / "environments/grid-edge/forge.yaml"
        if metallb := os.environ.get("LAB_LOOP_METALLB"):
            fixtures.use_test_node(self.config, Path(metallb, "metallb.yaml").read_text(), node)
        else:
            fixtures.use_test_node(self.config, node=node, cold_start=True)
        self.engine = engine

    def build(self) -> None:
        flags = ["--file=grid/deploy/Containerfile", "--build-arg=LEAN=1", "--build-arg=PRAXIS_COMPILE=0"]
        argv = self.engine.argv("build", *flags, f"--build-arg=BASE={praxis_image.BASE}", ".")
        subprocess.run(argv, cwd=self.folder, capture_output=True, check=True)

    def forge(self, *arguments: str) -> str:
        argv = [sys.executable, "-m", "forge", "--config", str(self.config), *arguments]
        done = subprocess.run(argv, cwd=self.tree, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def step(self, name: str, command: str) -> None:
        with timed(name):
            self.forge(command)
            self.await_answers()

    def no_op(self, name: str) -> None:
        with timed(name):
            assert "No changes" in self.forge("up")

    def edit(self, name: str, module: str) -> None:
        """Add a line to a module that the simulators import, and check that they have run it."""
        mark = f"edited at {time.time_ns()}"
        with (self.folder / module).open("a") as source:
            source.write(f"\n__import__('os').write(2, b'{mark}\\n')\n")
        self.step(name, "up")
        logs = ("logs", "--namespace=grid-system", "deployment/sim")
        for _ in range(10):  # kubectl may pick a pod that is terminating
            if mark in self.forge("cluster", "kubectl", "provider-west", "--", *logs):
                return
            time.sleep(1)
        raise AssertionError(f"after `{name}` the old code still runs")

    def undo_edits(self) -> None:
        for module in ("edge/__init__.py", "edge/simulator/__init__.py"):
            path = self.folder / module
            path.write_text(re.sub(r"\n__import__.*\n", "", path.read_text()))

    def await_answers(self) -> None:
        lab = GridLab(self.config, "docker")
        for edge in ("us-east", "eu-west"):
            client = lab.client(edge)
            deadline = time.monotonic() + 120
            while (status := client.chat().status) != 200:
                assert time.monotonic() < deadline, f"{edge} answers {status}"
                time.sleep(0.1)
            client.connection.close()
        lab.close()


def main() -> None:
    if reason := docker_engine.missing() or image.unsupported():
        print(f"not measured: {reason}")
        return
    home = docker_engine.start(current=True)
    try:
        with tempfile.TemporaryDirectory() as folder:
            measure(home.engine, Path(folder))
    finally:
        docker_engine.end(home)
    for name, against, goal in GOALS:
        wall, cpu = (median(name, column) / median(against, column) for column in (0, 1))
        print(f"{name}: {median(name, 0):.1f} s, {wall:.2f}x of `{against}` (CPU {cpu:.2f}x); goal {goal}x")


def measure(engine: Engine, folder: Path) -> None:
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ |= fixtures.prepare(engine).env
    os.environ |= {"XDG_STATE_HOME": str(folder), "FORGE_RUNTIME": "docker", "GRID_BASE": praxis_image.BASE}
    if metallb := os.environ.get("LAB_LOOP_METALLB"):
        official.load(engine, Path(metallb))
    praxis_image.base(engine, praxis_image.BASE)
    node = fixtures.node_for_releases(engine)
    old = Arm(release.unpack(folder / "release", "0.3.0"), folder / "old", engine, node)
    new = Arm(grid_labs.ROOT, folder / "new", engine, node)
    for arm in (old, new):
        arm.build()
        arm.forge("config", "validate")  # writes the bytecode
    for _ in range(ROUNDS):
        bare_clusters(folder)
        day_of_this_version(new)
        day_of_the_release(old)


def day_of_this_version(arm: Arm) -> None:
    try:
        arm.step("up", "up")
        with timed("cache nodes"):
            arm.forge("cache", "nodes")
        arm.forge("down")
        arm.step("up, cached nodes", "up")
        for _ in range(3):
            arm.no_op("no-op up")
        arm.edit("edit, 3 pods", "edge/simulator/__init__.py")
        arm.edit("edit, 13 containers", "edge/__init__.py")
        arm.forge("suspend")
        time.sleep(15)
        arm.step("resume", "resume")
    finally:
        arm.forge("down")
        arm.forge("cache", "clear")
        arm.undo_edits()


def day_of_the_release(arm: Arm) -> None:
    try:
        arm.step("0.3.0: up", "up")
        for _ in range(3):
            arm.no_op("0.3.0: no-op up")
        arm.edit("0.3.0: edit", "edge/simulator/__init__.py")
        arm.forge("stop")
        arm.step("0.3.0: start", "start")
    finally:
        arm.forge("down")
        arm.undo_edits()


def bare_clusters(folder: Path) -> None:
    def run(verb: str, name: str, *flags: str) -> None:
        argv = [os.environ["FORGE_KIND"], verb, "cluster", f"--name={name}", f"--kubeconfig={folder}/{name}"]
        subprocess.run([*argv, *flags], capture_output=True, check=True)

    with ThreadPoolExecutor() as pool:
        with timed("kind create"):
            list(pool.map(lambda name: run("create", name, f"--image={image.TAG}", "--wait=5m"), "abc"))
        list(pool.map(lambda name: run("delete", name), "abc"))


@contextmanager
def timed(name: str):
    began, cpu = time.perf_counter(), cpu_seconds()
    yield
    TIMES[name].append((time.perf_counter() - began, cpu_seconds() - cpu))
    print("{}: {:.1f} s, {:.1f} CPU s".format(name, *TIMES[name][-1]), flush=True)


def cpu_seconds() -> float:
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def median(name: str, column: int) -> float:
    return statistics.median(times[column] for times in TIMES[name])
