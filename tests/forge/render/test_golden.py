"""`status` of real labs, healthy and broken. The sweep's test of compose-shop has that lab's."""

import re

import pytest

from tests.e2e.kit.grid_labs import copied
from tests.forge.kit.golden import FOLDER, assert_status, with_fixed_ages
from tests.forge.kit.praxis_forge import Forge
from tests.kit.eventually import eventually
from tests.kit.guides import blocks
from tests.kit.ports import free_port

CLUSTERS = "docs/guides/forge/tutorial.md#start-two-clusters"


def section(name, place):
    return re.search(rf"(?s)==== {place}, .*?\n(.*?)(\n====|\Z)", (FOLDER / f"{name}.txt").read_text())[1]


@pytest.fixture
def environ(tmp_path):
    return {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg")}


def test_the_tutorial_shows_the_real_status():
    assert section("tutorial-healthy", "80 columns") in with_fixed_ages(blocks(CLUSTERS, "text")[0])


def test_a_healthy_grid_edge_fits_in_40_lines():
    assert len(section("grid-edge-healthy", "80 columns").splitlines()) <= 40


@pytest.mark.slow
def test_the_tutorials_clusters(tmp_path, environ):
    port, forwarded = str(free_port()), str(free_port())
    renamed = {f":{port}": ":8080", f":{forwarded}": ":8081", r"127\.\d+(?=\.\d+\.\d+:8000)": "127.174"}
    lab = blocks(CLUSTERS, "yaml")[0].replace("1:8080", f"1:{port}")
    (tmp_path / "forge.yaml").write_text(lab)
    (tmp_path / "server.py").write_text(blocks(CLUSTERS.partition("#")[0], "python")[0])
    forge = Forge(tmp_path, environ, 240)
    try:
        forge("up")
        assert_status(forge, "tutorial-healthy", renamed)
        (tmp_path / "forge.yaml").write_text(
            f"{lab}  forwards: [{{name: web, cluster: east, localPort: {forwarded}}}]\n"
        )
        forge("up")
        forge("fault", "kill", "east/deployment/web")
        assert_status(forge, "tutorial-broken", renamed)
        logs = forge("logs", "cluster/east", "east/deployment/web", "west/deployment/web", "forward/web")
        assert "Serving HTTP" in logs.stdout
        assert "forward/web has no log" in logs.stderr
        assert "FG0408" in forge("logs", "east/deployment/wbe", check=2).stderr
    finally:
        forge("down")


def has_reached_all_sites(text):
    has_noticed_the_kill = "InferenceProvider sim-west" in text and text.count("GridSite provider-west") == 2
    return has_noticed_the_kill and "GridSite edge-eu-west" in text


@pytest.mark.long
def test_grid_edge(tmp_path, environ):
    forge = Forge(copied(tmp_path).parent, environ, 600)
    try:
        forge("up")
        found = forge.data("status")
        renamed = {found["environment"]: "grid-edge", r"http://127[\d.]+": "http://127.60.34.31"}
        renamed[r"127[\d.]+(?=:(7946|8443)\b)"] = "127.156.20.1"
        for edge, shown in (("us-east", "38443"), ("eu-west", "38444")):
            address = forge("service", "port", f"grid-edge-{edge}", "8443").stdout.strip()
            renamed[address] = f"127.0.0.1:{shown}"
        assert_status(forge, "grid-edge-healthy", renamed)
        forge("fault", "kill", "provider-west/deployment/sim")
        forge("fault", "pause", "grid-edge-eu-west")
        eventually(lambda: forge("ps").stdout, has_reached_all_sites, within_s=120)
        assert_status(forge, "grid-edge-broken", renamed)
    finally:
        forge("down")
