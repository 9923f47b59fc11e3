"""The time of a partition between pods on KIND, beside one between two services of the same lab.

It starts an engine of its own, so run it as root after `make real-tools`:

    tests/real/isolated .venv/bin/python -m tests.bench pod_faults

The two take turns, and each ratio is the median of the rounds' ratios.
"""

import json
import statistics
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from tests.bench.beside_compose import IMAGE, median_ratio
from tests.forge.kit.compose import box_image
from tests.forge.kit.praxis_forge import Forge
from tests.kind import fixtures
from tests.kind.image import TOOLBOX
from tests.kit import docker_engine

ROUNDS = 7
PARTITIONS = {
    "pods": ("dev/deployment/web", "--peer=dev/deployment/db"),
    "services": ("service/web", "--peer=service/db"),
}


def main() -> None:
    if reason := docker_engine.missing() or fixtures.unsupported():
        print(f"not measured: {reason}")
        return
    home = docker_engine.start(current=True)
    try:
        box_image(home.engine, IMAGE)
        kind = fixtures.prepare(home.engine)
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "forge.yaml").write_text(json.dumps(lab(kind.node_image)))
            times = measure(Forge(Path(folder), {**kind.env, "XDG_STATE_HOME": f"{folder}/xdg"}, 900))
    finally:
        docker_engine.end(home)
    for step in ("inject", "restore"):
        ours, other = times[step, "pods"], times[step, "services"]
        ratio = median_ratio(ours, other)
        print(f"{step}: {statistics.median(ours):.2f} s, {ratio:.2f}x that of services (goal: at most 1.5x)")


def lab(node_image: str) -> dict[str, object]:
    sleep = ["sleep", "3600"]
    steps = [{"type": "deployment", "name": name, "image": TOOLBOX, "args": sleep} for name in ("web", "db")]
    services = [
        {"name": name, "image": IMAGE, "network": "environment", "args": ["busybox", *sleep]}
        for name in ("web", "db")
    ]
    spec = {
        "wait": True,
        "runtime": {"provider": "docker"},
        "clusters": [{"name": "dev", "nodeImage": node_image, "stacks": ["shop"]}],
        "stacks": {"shop": {"steps": steps}},
        "services": services,
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
    return {**head, "metadata": {"name": "bench"}, "spec": spec}


def measure(forge: Forge) -> dict[tuple[str, str], list[float]]:
    times = defaultdict(list)
    forge("up")
    try:
        for _ in range(ROUNDS):
            for between, arguments in PARTITIONS.items():
                for step, command in (
                    ("inject", ("partition", *arguments)),
                    ("restore", ("restore", "--all")),
                ):
                    began = time.perf_counter()
                    forge("fault", *command)
                    times[step, between].append(time.perf_counter() - began)
    finally:
        forge("down")
    return times
