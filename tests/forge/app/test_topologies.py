"""The reference environment files plan unmodified, without changing the host."""

from pathlib import Path

import pytest

from forge.app.lab import LabOptions, find
from forge.app.up import RunOptions, plan
from forge.plan.interfaces.host import Host
from tests.forge.kit.fake_adapters import FakeAdapters
from tests.forge.kit.fake_clusters import Fleet
from tests.forge.kit.fake_host import FakeHost, Machine
from tests.forge.kit.plans import plan_text
from tests.plugins.skips import CORPUS

TOPOLOGIES = CORPUS / "data" / "topologies"
FILES = sorted(TOPOLOGIES.rglob("forge*.yaml"))

pytestmark = [pytest.mark.corpus, pytest.mark.slow]


@pytest.mark.parametrize("file", FILES, ids=lambda path: str(path.relative_to(TOPOLOGIES)))
def test_plans_unmodified(file: Path, tmp_path: Path) -> None:
    machine = Machine(frozen=True)

    def open_host(runtime: str, _: Path) -> Host:
        return FakeHost(machine, runtime)

    notes: list[str] = []
    lab = find(LabOptions(config=file, state_dir=tmp_path, runtime="docker"))
    request = RunOptions(open_host=open_host, open_adapters=lambda lab, *_: FakeAdapters(lab, Fleet(), {}))
    prepared = plan(lab, notes.append, request)
    steps = plan_text(prepared.plan).splitlines()
    assert all(line.startswith("create ") for line in steps)
    assert prepared.desired_state.spec is not None
    asked = prepared.desired_state.spec.spec.clusters
    made = [action.change.key.name for action in prepared.plan.actions if action.change.key.kind == "cluster"]
    assert sorted(made) == sorted(cluster.name for cluster in asked)
    stacked = {
        action.change.key.cluster for action in prepared.plan.actions if action.change.key.kind == "step"
    }
    assert stacked == {cluster.name for cluster in asked if cluster.stacks}
