"""The dependency graphs of the reference environments have the expected levels."""

from pathlib import Path

import pytest

from forge.app.graph import graph
from forge.app.lab import LabOptions, find
from forge.app.up import RunOptions
from forge.plan.interfaces.host import Host
from forge.plan.values import Key
from forge.render.graph import transitive_reduction
from tests.forge.kit.fake_host import FakeHost, Machine
from tests.plugins.skips import CORPUS

TOPOLOGIES = CORPUS / "data" / "topologies"

pytestmark = [
    pytest.mark.corpus,
]


def waves(folder: str, state_dir: Path) -> list[list[str]]:
    """Group the clusters' stacks into levels that can be applied in parallel."""

    def open_host(runtime: str, _: Path) -> Host:
        return FakeHost(Machine(frozen=True), runtime)

    lab = find(LabOptions(config=TOPOLOGIES / folder / "forge.yaml", state_dir=state_dir, runtime="embedded"))
    needs = transitive_reduction(graph(lab, lambda _: None, RunOptions(open_host=open_host)).resources)
    wave: dict[str, int] = {}
    for key, wanted in needs.items():
        if key.kind == "step":
            after = [
                wave[_stack(n.key)] + 1
                for n in wanted
                if n.key.kind == "step" and _stack(n.key) != _stack(key)
            ]
            wave[_stack(key)] = max([wave.get(_stack(key), 0), *after])
    assert not list(state_dir.iterdir())
    return [sorted(s for s, at in wave.items() if at == number) for number in range(max(wave.values()) + 1)]


def _stack(key: Key) -> str:
    cluster, stack, _ = key.name.split("/")
    return f"{cluster}/{stack}"


def test_three_clusters_run_in_parallel_in_six_waves(tmp_path: Path) -> None:
    found = waves("grid-combined-site", tmp_path)
    assert [len(wave) for wave in found] == [3, 3, 3, 3, 3, 3]
    assert found[0] == ["central/metallb", "east/metallb", "west/metallb"]


def test_five_clusters_need_eight_waves(tmp_path: Path) -> None:
    found = waves("grid-glb-demo", tmp_path)
    assert len(found) == 8
    assert len(found[0]) == 5
    assert found[-1] == ["gtm-emulator/gtm-emulator"]
