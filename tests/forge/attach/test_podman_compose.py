"""`attach` on a real Podman, with containers as podman-compose makes them: in a pod, and with its labels."""

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.images import python_image

pytestmark = [pytest.mark.docker, pytest.mark.long]

IMAGE = "localhost/shop:1"
LABELS = {
    "io.podman.compose.project": "shop",
    "com.docker.compose.project": "shop",
    "com.docker.compose.container-number": "1",
}


@pytest.fixture(scope="module")
def engine(podman):
    python_image(podman, IMAGE)
    podman.run("network", "create", "shop_default")
    podman.run("pod", "create", "--name=pod_shop", "--infra=false", "--share=")
    return podman


def start(engine, name, service="web"):
    flags = ["--detach", f"--name={name}", "--pod=pod_shop", "--network=shop_default", "--stop-timeout=0"]
    flags += [f"--label={key}={value}" for key, value in LABELS.items()]
    flags.append(f"--label=com.docker.compose.service={service}")
    engine.run("run", *flags, "--entrypoint=python3", IMAGE, "-c", "import time; time.sleep(600)")


def running(engine):
    return set(engine.run("ps", "--format={{.Names}}").split())


@pytest.fixture
def forge(engine, tmp_path):
    start(engine, "shop_web_1")
    forge = ForkedForge(tmp_path, {"FORGE_RUNTIME": "podman", "XDG_STATE_HOME": str(tmp_path / "xdg")})
    yield forge
    forge("detach", check=None)
    engine.run("rm", "--all", "--force", "--time=0")


@pytest.mark.parametrize("one_off", ["shop_web_tmp4711", "named-by-the-user"])
def test_a_one_off_does_not_take_the_place_of_its_service(engine, forge, one_off):
    start(engine, one_off)
    forge("attach", "shop")
    forge("fault", "kill", "web")
    assert running(engine) == {one_off}
    engine.run("stop", one_off)
    forge("fault", "restore", "--all")
    assert running(engine) == {"shop_web_1"}


def test_a_network_fault_reaches_a_container_in_a_pod(engine, forge):
    start(engine, "shop_db_1", "db")
    forge("attach", "shop")
    forge("fault", "partition", "web")
    assert "partition" in forge("fault", "list").stdout
    forge("fault", "restore", "--all")
