"""`auto` pulls a missing node image, and falls back to embedded only if the pull fails."""

import shutil
import signal
from pathlib import Path

import pytest

from forge.host.clusters.kind.preflight import default_node_image
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.small_registry import registry
from tests.kind import fetch

CONFIG = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: auto-runtime}
spec:
  runtime: {provider: auto}
  network: {loadBalancer: {type: none}}
  clusters: [{name: east, nodeImage: "%s"}]
"""


@pytest.fixture
def source():
    with registry() as running:
        yield running


@pytest.fixture
def forge(docker, source, tmp_path):
    """The registry's image cannot boot, so kind is a command that fails at once."""
    (tmp_path / "forge.yaml").write_text(CONFIG % source.reference)
    env = {"DOCKER_HOST": f"unix://{docker.socket_path}", "FORGE_KIND": shutil.which("false")}
    env |= {"XDG_STATE_HOME": str(tmp_path / "xdg"), "DOCKER_CONFIG": str(tmp_path)}
    command = Forge(tmp_path, env, timeout_s=180)
    yield command
    command("down")


@pytest.mark.long
@pytest.mark.docker
def test_up_pulls_a_pinned_node_image_and_plan_does_not(forge, docker, source):
    pinned = f"{source.reference}@{next(name for name in source.manifests if name != 'v1')}"
    (forge.folder / "forge.yaml").write_text(CONFIG % pinned)
    assert forge.data("plan")["runtime"] == "docker"
    assert docker.find(f"/images/{pinned}/json") is None
    output = forge("up", check=1).stderr
    assert output.index(f"node image {source.reference}: pulling") < output.index("runtime: docker")
    docker.delete(f"/images/{docker.get(f'/images/{pinned}/json')['Id']}")


@pytest.mark.long
@pytest.mark.docker
def test_a_failed_pull_falls_back_with_the_reason(forge, source):
    source.manifests.clear()
    line = next(line for line in forge("up").stderr.splitlines() if "runtime: embedded" in line)
    assert source.reference in line
    assert "cannot be pulled" in line


@pytest.mark.long
@pytest.mark.docker
def test_a_slow_pull_shows_progress_and_an_interrupt_does_not_fall_back(forge, source):
    source.hold.set()
    with forge.running("up") as command:
        assert any("of 3 MB" in line for line in command.stderr)
        command.send_signal(signal.SIGINT)
        assert "embedded" not in command.stderr.read()
        assert command.wait() == 130


@pytest.mark.kind
@pytest.mark.parametrize("suite", fetch.SUITES)
def test_the_default_image_is_read_from_the_kind_binary(suite):
    assert default_node_image(str(fetch.kind(suite))).startswith("kindest/node:v1.")


@pytest.mark.parametrize("text", ["", "#!/bin/sh"])
def test_a_wrapper_script_has_no_known_default_image(tmp_path: Path, text):
    (tmp_path / "kind").write_text(text)
    assert default_node_image(str(tmp_path / "kind")) is None
