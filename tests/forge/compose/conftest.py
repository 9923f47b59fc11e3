import pytest

from tests.forge.kit.compose import HEAD, PASSWORD, DockerLab, box_image, compose_environ, write_files
from tests.kit.docker_engine import new_name


@pytest.fixture
def lab(docker, tmp_path):
    box_image(docker)
    env = {"FORGE_RUNTIME": "docker", "XDG_STATE_HOME": str(tmp_path / "xdg"), "DB_PASSWORD": PASSWORD}
    lab = DockerLab(tmp_path / new_name(), env | docker.environ() | compose_environ(tmp_path / "client"), 240)
    write_files(lab.folder, {"forge.yaml": HEAD % lab.folder.name + "include: [compose.yaml]\n"})
    yield lab
    lab("down")
    lab.docker("compose", "-p", lab.folder.name, "down", "--volumes", "--timeout=0")
