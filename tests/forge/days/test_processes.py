"""A developer's days with forge.yaml and with a Procfile. developer.py has the right answers."""

import pytest

from tests.forge.days.developer import Developer
from tests.forge.days.shop import Form
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import new_name
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

SEEDS = [(0, 2), *(pytest.param(seed, 6, marks=pytest.mark.long) for seed in some_of(range(1, 81)))]


class Days:
    """Each form has a class, so that they can run in parallel."""

    @pytest.mark.parametrize(("seed", "rounds"), SEEDS)
    def test_a_day(self, tmp_path, seed, rounds):
        env = {
            "FORGE_RUNTIME": "embedded",
            "XDG_STATE_HOME": str(tmp_path / "xdg"),
            "FORGE_MIN_UPTIME": "0.05",
        }
        # A lab's free ports follow from its name, so labs that start together need different names.
        forge = ForkedForge(tmp_path / new_name(), env | {"GIT_CEILING_DIRECTORIES": str(tmp_path)}, 240)
        try:
            Developer(forge, self.form, seed).play(rounds)
        finally:
            forge("down", "-v", "--timeout=0")


class TestForgeYaml(Days):
    form = Form.FORGE_YAML


class TestProcfile(Days):
    form = Form.PROCFILE
