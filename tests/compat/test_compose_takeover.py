"""A Compose lab with a sized volume that a release brought up is taken over with its data."""

import pytest

from tests.forge.kit.compose import BOX, HEAD, DockerLab, box_image, compose_environ, write_files
from tests.forge.kit.released_forge import run_released
from tests.kit import release
from tests.kit.docker_engine import new_name

pytestmark = pytest.mark.docker

COMPOSE = f"""
services:
  my_db:
    image: {BOX}
    command: sleep 600
    init: true
    volumes: ["plain:/plain", "disk:/disk"]
volumes:
  plain:
  disk:
"""
LAB = """
include: [compose.yaml]
spec:
  volumes:
    - {name: plain, keep: false}
    - {name: disk, keep: false, size: 32m}
"""


@pytest.fixture
def lab(docker, tmp_path):
    box_image(docker)
    env = {"FORGE_RUNTIME": "docker", "XDG_STATE_HOME": str(tmp_path / "xdg")}
    lab = DockerLab(tmp_path / new_name(), env | docker.environ() | compose_environ(tmp_path / "client"), 240)
    write_files(lab.folder, {"forge.yaml": HEAD % lab.folder.name + LAB, "compose.yaml": COMPOSE})
    yield lab
    lab("down")


@pytest.mark.parametrize("version", release.newest_in_ci("0.5.0"))
def test_nothing_is_replaced_and_the_volumes_keep_their_data(lab, version):
    def in_service(script):
        return lab.docker("exec", f"{lab.folder.name}-my-db", "sh", "-ec", script)

    run_released(lab, version, "up")
    in_service("echo a >/plain/row; echo b | dd of=/disk/row conv=fsync")

    assert lab.data("plan")["changes"] == []

    lab("fault", "disk-full", "my-db")
    assert "No space left" in in_service("dd if=/dev/zero of=/disk/more bs=1M count=1 2>&1 || true")
    lab("up", "--replace", "service/my-db")
    assert in_service("cat /plain/row /disk/row").split() == ["a", "b"]
