"""What kind is given and what becomes of its output, on a real engine. A script stands in for kind."""

import json
import stat

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.released_forge import run_released
from tests.kit import docker_engine

pytestmark = pytest.mark.docker

MTU = "com.docker.network.driver.mtu"
KIND = """#!/bin/sh
echo 'ERROR: failed to create cluster: command "docker run -e HTTPS_PROXY=http://me:hunter22@proxy" failed with error: exit status 1'
echo "Command Output: I0101 00:00:00.000000 1 a.go:1] first of many, with $WORD"
echo 'the kubelet is not running'
for i in $(seq 300); do printf 'main.main\\n\\tmain.go:%s\\n' $i; done
exit 1
"""


class Lab(ForkedForge):
    def fail_to_create(self, family, check=1):
        config = {"networking": {"ipFamily": family}, "kubeadmConfigPatches": ["word: ${env:WORD}"]}
        spec = {
            "runtime": {"provider": "docker"},
            "inputs": [{"name": "WORD", "secret": True}],
            "network": {"crossCluster": True, "loadBalancer": {"type": "none"}},
            "clusters": [{"name": "a", "kindConfig": config}],
        }
        self.write(spec)
        return self("up", check=check).stderr

    def write(self, spec):
        document = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "spec": spec}
        (self.folder / "forge.yaml").write_text(json.dumps(document | {"metadata": {"name": "shop"}}))


@pytest.fixture(scope="module")
def engine(docker):
    home = docker_engine.start("--mtu=1400", current=True)
    yield home.engine
    docker_engine.end(home)


@pytest.fixture
def lab(engine, tmp_path):
    (tmp_path / "kind").touch(mode=0o755)
    (tmp_path / "kind").write_text(KIND)
    env = {"FORGE_KIND": f"{tmp_path}/kind", "XDG_STATE_HOME": f"{tmp_path}/xdg", "WORD": "open-sesame"}
    lab = Lab(tmp_path, env | engine.environ())
    yield lab
    lab("down")
    assert not (tmp_path / ".forge").exists()


@pytest.mark.long
@pytest.mark.parametrize("family", ["dual", "ipv6"])
def test_the_network_has_the_engines_mtu_and_keeps_the_ipv6_that_a_cluster_needed(lab, engine, family):
    lab.fail_to_create(family)
    network = engine.get("/networks/shop-net")
    assert (network["EnableIPv6"], network["Options"][MTU]) == (True, "1400")
    lab.fail_to_create("ipv4")
    assert engine.get("/networks/shop-net")["Id"] == network["Id"]


@pytest.mark.long
def test_a_network_is_not_replaced_to_add_ipv6(lab, engine):
    lab.fail_to_create("ipv4")
    network = engine.get("/networks/shop-net")
    assert "FG0315" in lab.fail_to_create("dual", check=2)
    assert (engine.get("/networks/shop-net")["Id"], network["EnableIPv6"]) == (network["Id"], False)


@pytest.mark.long
@pytest.mark.parametrize("version", [pytest.param("0.1.0", marks=pytest.mark.long), "0.2.0"])
def test_a_released_network_without_the_mtu_is_kept(lab, engine, version):
    lab.write({"runtime": {"provider": "docker"}, "network": {"crossCluster": True}})
    run_released(lab, version, "up")
    assert MTU not in engine.get("/networks/shop-net")["Options"]
    lab("plan", "--detailed-exitcode")


def test_a_failure_names_its_cause_and_a_masked_file_with_the_whole_output(lab):
    said = lab.fail_to_create("ipv4")
    log = lab.folder / ".forge/logs/kind-forge-a.failed.log"
    assert "failed to create cluster: the kubelet is not running" in said
    assert str(log) in said
    text = log.read_text()
    assert ("first of many" in text, text.count("main.main"), stat.S_IMODE(log.stat().st_mode)) == (
        True,
        300,
        0o600,
    )
    assert not [secret for secret in ("hunter22", "open-sesame") if secret in said + text]
