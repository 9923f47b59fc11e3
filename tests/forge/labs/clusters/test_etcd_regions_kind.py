"""The etcd-regions template on real KIND: one etcd cluster over a flat network."""

import json
import re
import sys
from functools import partial

import pytest

from tests.forge.kit.desktop import block_host_to_bridge
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.user_pytest import failure, run_pytest
from tests.kind import fetch
from tests.kind.flat import booted, on_node, planned
from tests.kit.eventually import eventually
from tests.kit.guides import ROOT
from tests.kit.images import import_tree, tar

pytestmark = [pytest.mark.kind, pytest.mark.long]

IMAGE = re.search(r"image: (\S+)", (ROOT / "environments/etcd-regions/etcd.yaml").read_text())[1]
"""The test's engine has a stand-in of this name."""


@pytest.fixture(scope="module")
def forge(docker, kind, tmp_path_factory):
    import_tree(
        docker, IMAGE, tar({f"/bin/{name}": fetch.kubernetes() / name for name in ("etcd", "etcdctl")})
    )
    folder = tmp_path_factory.mktemp("etcd")
    Forge(folder)("config", "init", "--template", "etcd-regions")
    with booted(folder, docker, kind, IMAGE) as forge:
        yield forge


def etcdctl(forge, region, *arguments, at, host="etcd"):
    """Run the client in one region against the Service of another. None if it fails."""
    endpoint = f"--endpoints=https://{host}.default.svc.{at}.forge.test:2379"
    command = ("exec", "etcd-0", "--", "etcdctl", endpoint, "--command-timeout=2s", *arguments)
    done = forge("cluster", "kubectl", region, "--", *command, check=None)
    sys.stderr.write(done.stderr)
    return None if done.returncode else done.stdout.split()


def test_a_write_in_one_region_is_read_in_another(forge):
    assert eventually(lambda: etcdctl(forge, "east", "put", "colour", "red", at="east")) == ["OK"]
    assert eventually(lambda: etcdctl(forge, "west", "get", "colour", at="north")) == ["colour", "red"]


def test_a_second_up_does_nothing(forge):
    assert "No changes" in forge("up").stdout


def test_a_partition_cuts_a_member_and_restore_heals_it(forge):
    forge("fault", "partition", "north")
    assert eventually(lambda: etcdctl(forge, "east", "put", "during", "cut", at="west")) == ["OK"]
    assert etcdctl(forge, "north", "get", "during", "--consistency=s", at="north", host="etcd-0.peers") == []
    assert etcdctl(forge, "north", "get", "during", at="east") is None
    forge("fault", "restore", "--all")
    assert eventually(lambda: etcdctl(forge, "east", "get", "during", at="north")) == ["during", "cut"]


def test_the_templates_own_tests_pass_with_no_route_to_the_containers(forge):
    subnet = json.loads((forge.folder / ".forge/state.json").read_text())["network"]["subnet"]
    with block_host_to_bridge(subnet):
        _, cases = run_pytest(forge)
    assert len(cases) == 2
    status = forge.data("status", check=None)
    assert (status["up"], status["faults"]) == (True, [])


def test_plan_shows_a_deleted_route_and_up_repairs_it(forge, docker):
    node = partial(on_node, docker, "etcd-west-control-plane")
    routes = node("ip route show proto 70")
    cidr = routes.split()[0]
    node(f"ip route del {cidr}")
    (change,) = forge.data("plan")["changes"]
    assert (change["verb"], change["kind"], change["name"]) == ("update", "routes", "west")
    assert f"has no route to {cidr}" in change["cause"]
    forge("up")
    assert node("ip route show proto 70") == routes


def test_members_keep_their_data_when_every_pod_restarts(forge):
    assert eventually(lambda: etcdctl(forge, "east", "put", "kept", "yes", at="east")) == ["OK"]
    pods = [f"{region}/statefulset/etcd" for region in ("east", "west", "north")]
    forge("fault", "kill", *pods)
    forge("fault", "restore", "--all")
    assert eventually(lambda: etcdctl(forge, "west", "get", "kept", at="north")) == ["kept", "yes"]
    assert planned(forge) == []


def test_the_templates_first_test_goes_red_if_a_member_is_missing_already(forge):
    forge("fault", "kill", "north/statefulset/etcd")
    try:
        output, cases = run_pytest(forge, "-k", "survive", code=1)
    finally:
        forge("fault", "restore", "--all")
    assert "requests failed outside the 7 s" in failure(*cases.values()), output


def test_the_templates_second_test_goes_red_if_members_need_no_quorum(forge):
    """This splits the cluster for good, so it comes last."""
    manifest = forge.folder / "etcd.yaml"
    manifest.write_text(
        re.sub(r"( +- )--data-dir.*\n", r"\g<0>\1--force-new-cluster\n", manifest.read_text())
    )
    forge("up")
    forge("fault", "kill", "east/statefulset/etcd")  # whatever the state of the rollout, the next pod is new
    forge("fault", "restore", "--all")
    output, cases = run_pytest(forge, "-k", "quorum", code=1)
    assert "requests succeeded" in failure(*cases.values()), output
