"""`attach` on a real Podman, with containers in a pod, as podman-compose makes them."""

import json
import os
import subprocess
import sys

import pytest

from tests.forge.kit.compose import write_files
from tests.forge.kit.drilled import STORE, WEB, culprits, drill
from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import fetch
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


@pytest.mark.parametrize(("mode", "expected"), [("keeps", ["web"]), ("fixed", [])])
def test_a_drill_of_a_project_that_podman_compose_runs(engine, tmp_path, mode, expected):
    def compose(*arguments):
        environ = os.environ | {"PYTHONPATH": str(fetch.podman_compose())}
        command = [sys.executable, "-m", "podman_compose", *arguments]
        subprocess.run(command, cwd=forge.folder, env=environ, check=True, timeout=300)

    forge = ForkedForge(
        tmp_path / mode, {"FORGE_RUNTIME": "podman", "XDG_STATE_HOME": str(tmp_path / "xdg")}, 600
    )
    common = {
        "image": IMAGE,
        "entrypoint": ["python3", "-uc"],
        "environment": {"MODE": mode},
        "stop_signal": "SIGKILL",
    }
    web = common | {"command": [WEB], "ports": ["127.0.0.1::8000"]}
    services = {"store": common | {"command": [STORE]}, "web": web}
    write_files(forge.folder, {"compose.yaml": json.dumps({"services": services})})
    try:
        compose("up", "--detach")
        assert all(container.pod for container in engine.containers())
        forge("attach")
        recovery = "--recovery=10s" if expected else "--recovery=30s"
        _, rows = drill(forge, "--url=http://web/", "--restart", recovery, check=6 if expected else 0)
        assert (rows["store"]["callers"], culprits(rows["store"])) == (["web"], expected)
    finally:
        forge("detach", check=None)
        compose("down", "--timeout=0")
