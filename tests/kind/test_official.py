"""Which node the KIND tests use, and how a lab gets MetalLB on it."""

from pathlib import Path

import pytest
import yaml

from forge.spec.model import Image
from tests.kind import fetch, fixtures, image, official

MANIFEST = "containers:\n- image: metallb.test/speaker:1\n- name: b\n  image: metallb.test/controller:1\n"
V2 = "this machine has cgroup v2"


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Describe a machine. Its only program is a curl that finds no registry and leaves the file `asked`."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(fetch, "unsupported", lambda: None)
    (tmp_path / "curl").write_text(f"#!/bin/sh\n: > {tmp_path}/asked\nexit 6\n")
    (tmp_path / "curl").chmod(0o755)

    def describe(why_no_built_node, *, saved):
        monkeypatch.setattr(image, "unsupported", lambda: why_no_built_node)
        if saved:
            official.folder().mkdir(parents=True)
            (official.folder() / "metallb.yaml").write_text(MANIFEST)

    return describe


@pytest.mark.parametrize(
    ("reason", "saved", "asks", "chosen", "skips"),
    [
        pytest.param(None, False, False, False, False, id="cgroup v1 builds the node"),
        pytest.param(None, True, False, False, False, id="cgroup v1 ignores saved images"),
        pytest.param(V2, True, False, True, False, id="cgroup v2 uses saved images"),
        pytest.param(V2, False, True, False, True, id="cgroup v2 without a registry skips"),
    ],
)
def test_the_choice(machine, tmp_path, reason, saved, asks, chosen, skips):
    machine(reason, saved=saved)
    official.prepare()
    assert ((tmp_path / "asked").exists(), official.is_chosen()) == (asks, chosen)
    assert (fixtures.unsupported() or "").startswith("this machine") == skips


def test_a_lab_on_the_official_node_loads_real_metallb(machine, tmp_path: Path):
    machine(V2, saved=True)
    config = tmp_path / "forge.yaml"
    config.write_text("spec: {clusters: [{name: east}], network: {loadBalancer: {}}}")
    fixtures.use_test_node(config, announce_delay_s=10)
    loaded = [
        Image.model_validate(each).name for each in yaml.safe_load(config.read_text())["spec"]["images"]
    ]
    assert loaded == ["metallb.test/controller:1", "metallb.test/speaker:1"]
    assert (tmp_path / "metallb.yaml").read_text() == MANIFEST
    with pytest.raises(pytest.skip.Exception, match=r"^this machine .* stand-in"):
        fixtures.require_built_node("the MetalLB stand-in")
