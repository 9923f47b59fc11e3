"""The grid-edge lab passes its scenarios on real KIND and leaves nothing behind."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from e2e.lab.grid_lab import GridLab
from e2e.runner.scenario import Scenario
from e2e.scenarios import boundary, control_plane_outage, failover
from forge.host.engine import Engine
from tests.kind.fixtures import left_over, use_test_node
from tests.kit.grid_labs import brought_up, copied, run_one, transcript
from tests.kit.praxis_image import prepared

pytestmark = pytest.mark.kind


@pytest.fixture(scope="module")
def lab(docker: Engine, kind, tmp_path_factory: pytest.TempPathFactory) -> Iterator[GridLab]:
    folder = tmp_path_factory.mktemp("grid")
    config = copied(folder)
    use_test_node(config, webhook_delay_s=10, announce_delay_s=30)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in kind.env.items():
            patch.setenv(name, value)
        patch.setenv("XDG_STATE_HOME", str(folder / "xdg"))
        patch.setenv("GRID_BASE", prepared(docker, folder))
        before = left_over(docker)
        with brought_up(config, "docker") as lab:
            yield lab
        assert left_over(docker) == before
        assert not lab.state.exists()


@pytest.mark.parametrize(
    "scenario", [s.SCENARIO for s in (failover, boundary, control_plane_outage)], ids=lambda s: s.name
)
def test_scenario_passes(lab: GridLab, scenario: Scenario) -> None:
    record = run_one(lab, scenario)
    assert record.outcome.ok, transcript(record)
    assert len(record.outcome.steps) == len(scenario.steps)
    # The test node's network plug-in enforces no policies; nothing else may be skipped.
    assert all(step.title.startswith("NetworkPolicies") for step in record.outcome.steps if step.skipped)
