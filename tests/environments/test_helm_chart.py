"""The helm-chart example does on real KIND what its guide says."""

import shutil

import pytest

from forge.spec.load import load
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.two_clusters import ROOT, replaced, said
from tests.kind.fixtures import left_over
from tests.kit.backends import free_port
from tests.kit.images import python_image

EXAMPLE = ROOT / "environments/helm-chart"
IMAGE = "praxis.test/web:dev"


def test_the_example_is_valid():
    assert load(EXAMPLE / "forge.yaml", environ={}).warnings == ()


@pytest.mark.kind
@pytest.mark.long
def test_the_chart_serves_the_mounted_directory_on_the_published_port(docker, kind, tmp_path):
    python_image(docker, IMAGE)
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".forge"))
    port, before = free_port(), left_over(docker)
    replaced(tmp_path / "forge.yaml", "18091", str(port))
    replaced(tmp_path / "forge.yaml", "stacks: [web]", f"stacks: [web]\n      nodeImage: {kind.node_image}")
    forge = Forge(tmp_path, {**kind.env, "WEB_IMAGE": IMAGE, "XDG_STATE_HOME": str(tmp_path / "xdg")}, 500)
    try:
        forge("up")
        assert said(port) == "Hello from KIND"
        (tmp_path / "site/index.html").write_text("edited")
        assert said(port) == "edited"
        forge("plan", "--detailed-exitcode")

        (tmp_path / "values.yaml").write_text("replicas: 2")
        assert "~ spec.replicas: 1 -> 2" in forge("plan", "--diff").stdout
        forge("up")
        nodes = forge("cluster", "kubectl", "dev", "--", "get", "pods", "-nweb", "-ojsonpath={..nodeName}")
        assert nodes.stdout.split() == ["helm-dev-worker"] * 2
        forge("status")
    finally:
        forge("down")
    assert left_over(docker) == before
