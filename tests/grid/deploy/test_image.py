"""The image builds offline, and every entry point runs in it as an unprivileged user."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.kit.docker_api import DockerApi
from tests.kit.docker_engine import installed_docker, new_name
from tests.kit.images import PREFIX
from tests.kit.praxis_image import prepared

__all__ = ["installed_docker"]

pytestmark = [pytest.mark.docker, pytest.mark.long]  # in CI, the lab on KIND builds and runs the image
CONTAINERFILE = Path(__file__).parents[3] / "grid" / "deploy" / "Containerfile"
DEBIAN_CLIENT = "/usr/bin/docker"
COMMANDS = ("grid-operator", "grid-overlay-sync", "praxis-edge", "praxis-sim", "praxis-forge")


def docker(engine: DockerApi, *words: str) -> str:
    done = subprocess.run(
        ["docker", "--host", f"unix://{engine.socket_path}", *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=300,
        check=False,
        env={**os.environ, "DOCKER_BUILDKIT": "0"},
    )
    assert done.returncode == 0, done.stdout
    return str(done.stdout)


@pytest.fixture(scope="module")
def image(docker_engine: DockerApi, tmp_path_factory: pytest.TempPathFactory) -> str:
    context = tmp_path_factory.mktemp("image")
    name = new_name()
    base = prepared(docker_engine, context)
    docker(
        docker_engine,
        *("build", "-f", str(CONTAINERFILE), "--network", "none"),
        *("--build-arg", f"BASE={base}", "-t", f"{name}:dev", str(context)),
    )
    return f"{name}:dev"


@pytest.fixture(scope="module")
def docker_engine(installed_docker: DockerApi) -> DockerApi:
    """The containerd store would compress every layer that the build makes."""
    return installed_docker


@pytest.mark.parametrize("command", COMMANDS)
def test_every_entry_point_is_there_and_runs_under_any_user(
    docker_engine: DockerApi, image: str, command: str
) -> None:
    options = ("--rm", "--network=none", "--read-only", "--user=1000680000:0")  # as OpenShift assigns it
    said = docker(docker_engine, "run", *options, image, command, "--help")
    assert command in said


def test_nothing_runs_as_root(docker_engine: DockerApi, image: str) -> None:
    shown = docker_engine.get(f"/images/{image}/json")["Config"]
    assert (shown["User"], shown["Cmd"], shown.get("Entrypoint")) == (
        "65532:65532",
        ["grid-operator", "--help"],
        None,
    )


def test_no_wheel_is_left_in_it(docker_engine: DockerApi, image: str) -> None:
    said = docker(docker_engine, "run", "--rm", image, "python3", "-c", "import os; print(os.listdir('/'))")
    assert "inputs" not in said
    assert "source" not in said
    assert PREFIX.split("/")[1] in said


@pytest.mark.parametrize("buildkit", ["0", "1"])
def test_an_edit_replaces_only_small_layers(docker_engine, tmp_path, buildkit):
    if buildkit == "1" and not Path(DEBIAN_CLIENT).exists():
        pytest.skip("BuildKit needs Debian's docker client, which has it built in")
    name, base = f"{new_name()}:dev", prepared(docker_engine, tmp_path)

    def build():
        argv = [
            DEBIAN_CLIENT if buildkit == "1" else "docker",
            "--host",
            f"unix://{docker_engine.socket_path}",
            "build",
        ]
        argv += [
            "-f",
            CONTAINERFILE,
            "--network=none",
            "-t",
            name,
            f"--build-arg=BASE={base}",
            "--build-arg=PRAXIS_COMPILE=0",
        ]
        subprocess.run(
            [*argv, tmp_path], env=os.environ | {"DOCKER_BUILDKIT": buildkit}, check=True, timeout=600
        )
        return docker_engine.get(f"/images/{name}/json")["RootFS"]["Layers"]

    before = build()
    with (tmp_path / "edge/version.py").open("a") as source:
        source.write("EDITED = 'the new code'\n")
    assert build()[:-2] == before[:-2]
    sizes = [step["Size"] for step in docker_engine.get(f"/images/{name}/history") if step["Size"]]
    assert sum(sizes[:2]) < 15e6
    assert "the new code" in docker(
        docker_engine, "run", "--rm", name, "python3", "-c", "import edge.version as v; print(v.EDITED)"
    )
