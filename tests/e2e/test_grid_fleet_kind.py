"""The grid-fleet lab passes its scenarios on Docker and KIND, from a host with no route to the lab."""

import pytest

from e2e.catalog import FLEET_SCENARIOS
from tests.e2e.kit.fleet_labs import copied, local_images, needs_programs
from tests.e2e.kit.grid_labs import brought_up, run_one, substitute, transcript
from tests.forge.kit.desktop import block_host_to_bridge
from tests.kind.fixtures import left_over, use_test_node
from tests.kit.praxis_image import prepared

pytestmark = [pytest.mark.kind, pytest.mark.long, needs_programs]
SUBNET = "10.64.0.0/22"


@pytest.fixture(scope="module")
def lab(docker, kind, tmp_path_factory):
    folder = tmp_path_factory.mktemp("fleet")
    config = copied(folder)
    use_test_node(config)
    substitute(config, r"\n  network:\n", rf"\g<0>    subnet: {SUBNET}\n")
    local_images(docker)
    with pytest.MonkeyPatch.context() as patch, block_host_to_bridge(SUBNET):
        for name, value in kind.env.items():
            patch.setenv(name, value)
        patch.setenv("XDG_STATE_HOME", str(folder / "xdg"))
        patch.setenv("GRID_BASE", prepared(docker, folder))
        before = left_over(docker)
        with brought_up(config, "docker") as lab:
            yield lab
        assert left_over(docker) == before


@pytest.mark.parametrize("scenario", FLEET_SCENARIOS, ids=lambda s: s.name)
def test_scenario_passes(lab, scenario):
    record = run_one(lab, scenario)
    assert record.outcome.ok, transcript(record)
    assert len(record.outcome.steps) == len(scenario.steps)
