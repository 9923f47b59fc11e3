"""The page in real Chromium, on a Compose project that Forge runs, and on one that it is attached to."""

import pytest

from tests.forge.kit.compose import BOX, DockerLab, box_image, compose_environ, write_files
from tests.forge.ui.browser import chromium
from tests.forge.ui.test_page import button, item
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually

pytestmark = [pytest.mark.docker, pytest.mark.needs("chromium")]

COMPOSE = f"""
services:
  web: &server
    image: {BOX}
    init: true
    command: [sh, -c, 'echo started; exec httpd -f -h /etc']
    healthcheck: {{test: [CMD, "true"], interval: 1s}}
  db: *server
"""


@pytest.fixture(params=["lab", pytest.param("attached", marks=pytest.mark.long)])
def forge(request, docker, tmp_path):
    box_image(docker)
    env = {
        "XDG_STATE_HOME": str(tmp_path / "xdg"),
        **docker.environ(),
        **compose_environ(tmp_path / "client"),
    }
    project = DockerLab(tmp_path / new_name(), env, 240)
    write_files(project.folder, {"compose.yaml": COMPOSE})
    if request.param == "lab":
        project("config", "init")
        project("up", "--runtime=docker")
        yield project
        project("down")
    else:
        project.docker("compose", "up", "-d", "--wait")
        project("attach")
        yield project
        project("detach")
        project.docker("compose", "down", "-t0")


def test_a_container_is_shown_paused_and_restored(forge, tmp_path):
    with chromium(tmp_path / "profile") as tab, forge.running("ui") as server:
        tab.open(server.stdout.readline().strip())
        tab.sees("#totals", "2 healthy")
        tab.click(item("service/db"))
        tab.sees("#log", "started")
        tab.click(button("pause"))
        tab.sees(item("service/db"), "faulted, paused")
        tab.sees("#totals", "1 fault")
        # A fault is recorded, and so shown, just before it takes effect.
        eventually(lambda: forge.docker("ps", "-q", "-f", "status=paused", "-f", f"name={forge.folder.name}"))
        assert [fault["name"] for fault in forge.data("status")["faults"]] == ["service/db"]
        tab.click(f"{button('restore')}:not([aria-disabled])")
        tab.sees("#totals", "2 healthy")
        tab.misses("[aria-disabled]")
        assert forge.data("status")["faults"] == []
        server.terminate()
    assert tab.errors == []
