"""One list entry adds a region or an edge to grid-edge, and the released labs keep their clusters."""

import re

import pytest
import yaml

from forge.app import up
from forge.app.lab import LabOptions, find
from forge.host.files import LabFiles
from forge.spec.load import load
from forge.stack.template import render_file
from tests.e2e.kit.grid_labs import ROOT, add_from_readme, copied
from tests.forge.kit.fake_host import FakeHost, Machine
from tests.kit import release

pytestmark = pytest.mark.slow


def planned(config, state):
    """The fingerprint of every resource in a first plan."""
    lab = find(LabOptions(config=config, state_dir=state, runtime="embedded"))
    options = up.RunOptions(open_host=lambda runtime, _: FakeHost(Machine(frozen=True), runtime))
    return {str(key): one.fingerprint for key, one in up.plan(lab, print, options).plan.desired.items()}


def grow(tmp_path, name):
    config = copied(tmp_path)
    before = planned(config, tmp_path / "state")
    add_from_readme(config, name)
    after = planned(config, tmp_path / "state")
    assert before.keys() <= after.keys()
    return config, before, after.keys() - before.keys()


def clusters(plan):
    return {key: value for key, value in plan.items() if key.startswith("cluster/")}


@pytest.mark.long
def test_a_region_gets_what_the_others_have(tmp_path):
    config, before, added = grow(tmp_path, "regions")
    assert added == {
        key.replace("provider-west", "provider-south") for key in before if "provider-west" in key
    }
    assert "cluster/provider-south" in added
    for cluster in load(config).environment.spec.clusters:
        assert "provider-south" in [site["name"] for site in cluster.properties["sites"]]


@pytest.mark.long
def test_an_edge_gets_what_the_others_have_and_is_admitted(tmp_path):
    config, before, added = grow(tmp_path, "edges")
    assert added == {key.replace("eu-west", "us-south") for key in before if "eu-west" in key}
    assert "service/grid-edge-us-south" in added
    spec = load(config).environment.spec
    scope = {
        "cluster": {"properties": spec.clusters[0].properties},
        "services": {service.name: {"address": service.name} for service in spec.services},
        "captures": {cluster.name: {"swim-ip": "x"} for cluster in spec.clusters},
    }
    network, gateway = (
        yaml.safe_load(render_file(name, scope, LabFiles(config.parent, tmp_path)))
        for name in ("manifests/network-control.yaml", "configs/praxis-provider.yaml")
    )
    refs, peers = network["spec"]["gatewayRefs"], gateway["filter_chains"][0]["filters"][0]["trusted_peers"]
    names = ["edge-us-east", "edge-eu-west", "edge-us-south", "workload"]
    assert [ref["name"] for ref in refs] == [peer["name"] for peer in peers] == names
    assert refs[2]["statusEndpoint"] == "https://grid-edge-us-south:9902/status"


@pytest.mark.parametrize("version", ["0.1.0", pytest.param("0.2.0", marks=pytest.mark.long)])
def test_the_clusters_of_a_released_lab_are_not_replaced(version, tmp_path):
    released = release.source(version)
    labs = sorted(released.glob("environments/grid-*/forge.yaml"))
    assert labs
    for old in labs:
        new = ROOT / old.relative_to(released)
        assert clusters(planned(new, tmp_path / "state")) == clusters(planned(old, tmp_path / "state")) != {}


def test_no_example_uses_anchors():
    files = ROOT.glob("environments/*/*.yaml")
    assert [file for file in files if re.search(r"<<:|[:-] [&*]\w", file.read_text())] == []
