"""A developer's days with a Compose file that builds or mounts the code. developer.py has the right answers."""

import pytest

from tests.forge.days.developer import Developer
from tests.forge.days.shop import IMAGE, Form
from tests.forge.kit.compose import compose_environ
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import new_name
from tests.kit.images import import_tree, python_tree
from tests.kit.repeats import some_of

pytestmark = [pytest.mark.slow, pytest.mark.docker]

SEEDS = [(0, 1), *(pytest.param(seed, 5, marks=pytest.mark.long) for seed in some_of(range(1, 21)))]


class Days:
    """Each form has a class, so that they can run in parallel."""

    @pytest.mark.parametrize(("seed", "rounds"), SEEDS)
    def test_a_day(self, docker, tmp_path, seed, rounds):
        if docker.image_id(IMAGE) is None:
            import_tree(docker, IMAGE, python_tree())
        env = {"FORGE_RUNTIME": "docker", "XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_MIN_UPTIME": "0.05"}
        env |= (
            {"GIT_CEILING_DIRECTORIES": str(tmp_path)}
            | docker.environ()
            | compose_environ(tmp_path / "client")
        )
        forge = ForkedForge(tmp_path / new_name(), env, 240)
        try:
            Developer(forge, self.form, seed).play(rounds)
        finally:
            forge("down", "-v", "--timeout=0")


class TestMount(Days):
    form = Form.COMPOSE_MOUNT


@pytest.mark.long
class TestBuild(Days):
    form = Form.COMPOSE_BUILD
