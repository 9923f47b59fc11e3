"""CPU time of `up` for 100 and 1,000 steps on the embedded runtime. The goal is at most 12x for 10x."""

import json
import os
import statistics
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.forge.kit.praxis_forge import Forge

ROUNDS = 3
RUNS = ("first up", "no change", "a step inserted at the top")


def main(rounds: int = ROUNDS) -> None:
    results = [(list(measure(100)), list(measure(1000))) for _ in range(rounds)]
    print(f"{'':28} {'100':>7} {'1,000':>7} {'ratio':>7}")
    for index, name in enumerate(RUNS):
        rows = [(few[index], many[index], many[index] / few[index]) for few, many in results]
        small, large, ratio = map(statistics.median, zip(*rows, strict=True))
        print(f"{name:28} {small:6.1f}s {large:6.1f}s {ratio:6.1f}x")


def measure(count: int) -> Iterator[float]:
    with tempfile.TemporaryDirectory() as folder:
        forge = Forge(Path(folder), {"XDG_STATE_HOME": f"{folder}/xdg"}, timeout_s=600)
        try:
            for first in (1, 1, 0):
                steps = [{"type": "configmap", "name": f"c{n}"} for n in range(first, count + 1)]
                spec = {
                    "runtime": {"provider": "embedded"},
                    "clusters": [{"name": "a", "stacks": ["s"]}],
                    "stacks": {"s": {"steps": steps}},
                }
                head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
                config = {**head, "metadata": {"name": "scale"}, "spec": spec}
                Path(folder, "forge.yaml").write_text(json.dumps(config, indent=1))
                before = _child_cpu()
                forge("up")
                yield _child_cpu() - before
        finally:
            forge("down")


def _child_cpu() -> float:
    times = os.times()
    return times.children_user + times.children_system
