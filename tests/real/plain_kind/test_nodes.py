"""Faults on a worker of an attached cluster, whose Deployment has a replica on each worker."""

import json
import re

import pytest

from forge.api import open_lab
from forge.errors import UsageError
from tests.forge.kit.compose import HEAD
from tests.forge.kit.released_forge import run_released
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually
from tests.real import node_loss
from tests.real.node_loss import NAMESPACE, PROGRAM, Spread
from tests.real.plain_kind.cluster import UsersCluster, pod_spec, workload

pytestmark = pytest.mark.kind

LONG = pytest.mark.long


@pytest.fixture(scope="module")
def deployed(cluster):
    cluster.apply(NAMESPACE, *node_loss.spread_objects())
    yield
    cluster.kubectl("delete", "namespace", NAMESPACE)


@pytest.fixture
def spread(cluster, deployed, tmp_path):
    forge = cluster.forge(tmp_path / "project")
    forge("attach", "--kind", cluster.name)
    yield Spread(forge, cluster.name)
    forge("detach")


@pytest.mark.parametrize(
    "fault", ["partition", pytest.param("pause", marks=LONG), pytest.param("kill", marks=LONG)]
)
def test_requests_fail_until_kubernetes_notices_the_lost_node(spread, fault):
    said = node_loss.check_fault(spread, fault)
    assert ("another address" in said) == (fault == "kill")
    assert "without an owner" not in said


def test_a_fault_that_cannot_work_is_refused_with_its_reason(spread):
    nodes = f"{spread.cluster}/node"
    for arguments, reason in (
        (("pause", f"{nodes}/{spread.control_plane}"), "control plane"),
        (("kill", f"{nodes}/nobody"), f"name a worker: {nodes}/{spread.workers[0]}"),
        (("stop", spread.target), "did not create the cluster"),
        (("partition", spread.target, "--direction=out"), "both directions"),
        (("pause", spread.target, "--pod=any"), "all of its pods"),
        (("loss", spread.target, "--percent=5"), "stop, kill, pause, partition"),
    ):
        assert reason in " ".join(spread.forge("fault", *arguments, check=2).stderr.split())
    assert spread.faults() == []


def test_a_test_can_ask_for_the_node_of_a_pod(spread, monkeypatch):
    for name, value in spread.forge.env.items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(spread.forge.folder)
    with open_lab() as lab:
        assert lab.node_of(spread.cluster, spread.pod_on(spread.node), namespace=NAMESPACE) == spread.target
        with pytest.raises(UsageError, match="has no pod 'nobody'"):
            lab.node_of(spread.cluster, "nobody")


@LONG
@pytest.mark.parametrize("fault", ["partition", "pause", "kill"])
def test_a_killed_forge_leaves_a_fault_that_can_be_restored(spread, fault):
    node_loss.check_interruptions(spread, fault)


@LONG
def test_detach_restores_a_node_before_its_pods(spread):
    node_loss.check_order_of_restores(spread, "detach")


@LONG
def test_a_pod_on_a_paused_node_is_refused_and_no_fault_is_recorded(spread):
    forge = spread.forge
    forge("fault", "pause", spread.target)
    for fault in ("pause", "kill"):
        refused = forge("fault", fault, spread.web, check=2)
        assert f"fault restore {spread.target}" in " ".join(refused.stderr.split())
    assert spread.faults() == [spread.target]
    forge("fault", "pause", spread.web, "--pod", spread.pod_on(spread.workers[0]))
    assert len(spread.faults()) == 2


@LONG
def test_detach_does_not_warn_about_the_pods_of_a_deleted_cluster(kind, tmp_path):
    doomed = UsersCluster(new_name(), tmp_path, kind)
    forge = doomed.forge(tmp_path / "project")
    try:
        doomed.create()
        forge("attach", "--kind", doomed.name)
        forge("fault", "partition", f"{doomed.name}/node/{doomed.workers[0]}")
    finally:
        doomed.delete()
    detached = forge("detach")
    assert "the cluster no longer exists" in detached.stdout + detached.stderr
    assert "cannot check" not in detached.stdout + detached.stderr


@LONG
def test_a_node_fault_of_a_release_is_restored(spread):
    rules = spread.rules()
    spread.forge("detach")  # the release cannot read today's state
    run_released(spread.forge, "0.11.0", "attach", "--kind", spread.cluster)
    run_released(spread.forge, "0.11.0", "fault", "partition", spread.target)
    assert spread.faults() == [spread.target]
    assert spread.rules() != rules
    spread.forge("fault", "restore", "--all")
    assert spread.rules() == rules
    spread.assert_whole()


@LONG
def test_status_reports_a_partition_that_someone_has_ended(spread):
    spread.forge("fault", "partition", spread.target)
    spread.docker("exec", spread.node, "iptables", "-t", "mangle", "-F", "FORGE-NODE-IN")
    assert "rules were removed" in spread.forge("status", check=None).stdout
    spread.forge("fault", "restore", "--all")
    spread.assert_whole()


@LONG
def test_an_evicted_member_is_replaced_only_after_the_restore(cluster, spread):
    spec = pod_spec(PROGRAM)
    spec["nodeSelector"] = {"kubernetes.io/hostname": spread.node}
    spec["tolerations"] = [
        {
            "key": "node.kubernetes.io/unreachable",
            "operator": "Exists",
            "effect": "NoExecute",
            "tolerationSeconds": 1,
        }
    ]
    lone = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "lone"}, "spec": spec}
    cluster.apply("evicted", workload("StatefulSet", "db", spec), lone)

    def member():
        return cluster.get("pod/db-0", "-n", "evicted")

    try:
        first = member()["metadata"]["uid"]
        assert (
            "without an owner for good: evicted/lone" in spread.forge("fault", "pause", spread.target).stderr
        )
        terminating = eventually(member, lambda pod: "deletionTimestamp" in pod["metadata"], 150)
        assert terminating["metadata"]["uid"] == first
        spread.forge("fault", "restore", "--all")
        replacement = member()
        assert replacement["metadata"]["uid"] != first
        assert replacement["status"]["containerStatuses"][0]["ready"]
    finally:
        spread.forge("fault", "restore", "--all")
        cluster.kubectl("delete", "namespace", "evicted")


@LONG
def test_a_sweep_holds_a_named_node_until_kubernetes_has_noticed(spread):
    sweep = ("fault", "sweep", f"--url={spread.url}", "--request-timeout=2s", "--rate=4")
    spread.await_both_replicas()
    assert re.search(
        f"pause:{spread.target} +recovered", spread.forge(*sweep, f"pause:{spread.target}").stdout
    )
    short = spread.forge(*sweep, "--hold=8s", f"kill:{spread.target}", check=None).stdout
    assert "may not notice a lost node within 8 s" in " ".join(short.split())


@LONG
def test_down_ends_the_faults_of_a_lab_on_an_existing_cluster(cluster, deployed, tmp_path):
    forge = cluster.forge(tmp_path / "lab")
    clusters = [{"name": "dev", "driver": "existing", "context": f"kind-{cluster.name}"}]
    spec = json.dumps({"spec": {"clusters": clusters}})[1:-1]
    (forge.folder / "forge.yaml").write_text(HEAD % "existing" + spec)
    forge("up", "--runtime=docker")
    try:
        node_loss.check_order_of_restores(Spread(forge, "dev"), "down")
    finally:
        forge("down")
