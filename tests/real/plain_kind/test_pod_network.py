"""Network faults between real pods on two nodes: who can still call whom, and what is left afterwards."""

import json
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from itertools import permutations
from pathlib import Path

import pytest

from forge.api import open_lab
from forge.api.call_watch import watch_calls
from forge.api.faults import NothingDropped
from forge.plan.faults.calls import HOST, Call
from tests.forge.ui.browser import chromium
from tests.forge.ui.test_page import button, item
from tests.kind.image import TOOLBOX
from tests.kit.eventually import eventually
from tests.kit.guides import blocks
from tests.real.plain_kind.cluster import pod_spec, service, workload

pytestmark = pytest.mark.kind

PROGRAM = Path(__file__).with_name("caller.py").read_text()
PODS = ("target", "near", "far", "third")
PORTS = [{"name": name.lower(), "port": 7000, "protocol": name} for name in ("TCP", "UDP")]
NODE_PORT = 30700
CUT_S, PATIENCE_S = 2, 60
GUIDE = "docs/guides/forge/pod-faults.md#find-a-stale-read-in-etcd"


class Pods:
    """Four pods. `target` and `near` share the worker, and `third` has no workload."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.service_addresses = {
            one["metadata"]["name"]: one["spec"]["clusterIP"] for one in cluster.get("svc", "-A")["items"]
        }
        self.look_up()

    def look_up(self):
        listed = self.cluster.get("pods", "-n", "net")["items"]
        live = [pod for pod in listed if "deletionTimestamp" not in pod["metadata"]]
        self.pods = {pod["metadata"]["labels"]["app"]: pod for pod in live}

    def name(self, app):
        return self.pods[app]["metadata"]["name"]

    def order(self, app, *calls):
        argv = ("exec", "-i", "-n", "net", self.name(app), "--", "/busybox", "nc", "127.0.0.1", "7001")
        return json.loads(self.cluster.kubectl(*argv, stdin=json.dumps(calls) + "\n"))

    def paths(self, callee):
        if callee == "api":
            return {"Service": ("api_server", self.service_addresses["kubernetes"])}
        return {
            "pod address": ("tcp", self.pods[callee]["status"]["podIP"]),
            "Service": ("tcp", self.service_addresses[callee]),
            "UDP Service": ("udp", self.service_addresses[callee]),
            "open connection": ("open_connection", self.service_addresses[callee]),
        }

    def assert_only_cut(self, *peers):
        """Every path between `target` and these peers is silent, whichever side calls. All others work."""
        pairs = [*permutations(PODS, 2), *((caller, "api") for caller in PODS)]
        expected = {
            (caller, callee, path): not any({caller, callee} == {"target", peer} for peer in peers)
            for caller, callee in pairs
            for path in self.paths(callee)
        }

        def answers_of(caller):
            own = [key for key in expected if key[0] == caller]
            calls = [(*self.paths(key[1])[key[2]], PATIENCE_S if expected[key] else CUT_S) for key in own]
            return zip(own, self.order(caller, *calls), strict=True)

        with ThreadPoolExecutor() as pool:
            found = dict(pair for answers in pool.map(answers_of, PODS) for pair in answers)
        assert found == expected


def firewall(cluster):
    script = "iptables -t mangle -S; iptables -S | grep FORGE-POD || true"
    return [cluster.run("docker", "exec", node, "sh", "-c", script) for node in cluster.nodes]


@pytest.fixture(scope="module")
def pods(cluster):
    control_plane, worker = cluster.nodes
    third = {"name": "third", "labels": {"app": "third"}}
    on_host = {**pod_spec(PROGRAM, worker, 7000), "hostNetwork": True}
    cluster.apply(
        "net",
        workload("Deployment", "target", pod_spec(PROGRAM, worker, 7000)),
        workload("Deployment", "near", pod_spec(PROGRAM, worker, 7000)),
        workload("StatefulSet", "far", pod_spec(PROGRAM, control_plane, 7000)),
        workload("Deployment", "on-host", on_host),
        {"apiVersion": "v1", "kind": "Pod", "metadata": third, "spec": pod_spec(PROGRAM, worker, 7000)},
        *(service(name, name, PORTS) for name in PODS),
        service("outer", "target", [{"port": 7000, "nodePort": NODE_PORT}], type="NodePort"),
    )
    found = Pods(cluster)
    for app in PODS:  # kube-proxy rejects a call until it has seen the Service's endpoint
        for node in cluster.nodes:
            command = ("docker", "exec", node, "iptables", "-t", "nat", "-S")
            rule = f"{found.pods[app]['status']['podIP']}:7000"
            eventually(lambda: cluster.run(*command), lambda rules: rule in rules, 60)  # noqa: B023
    found.assert_only_cut()
    yield found
    cluster.kubectl("delete", "namespace", "net", "--wait=false")


@pytest.fixture
def forge(cluster, tmp_path):
    """Forge, attached. In its arguments, `dev` stands for the cluster. `detach` must leave no rule behind."""
    before = firewall(cluster)
    attached = cluster.forge(tmp_path / "project")
    attached("attach", "--kind", cluster.name)

    def run(line, check=0):
        return attached(*line.replace("dev/", f"{cluster.name}/").split(), check=check)

    run.attached = attached
    yield run
    attached("detach")
    assert firewall(cluster) == before


@pytest.mark.parametrize(
    ("fault", "peers"),
    [
        pytest.param("partition dev/deploy/target", ("near", "far", "third", "api"), id="everything"),
        pytest.param(
            "partition dev/deploy/target --peer dev/deploy/near --peer dev/sts/far",
            ("near", "far"),
            id="peers",
        ),
        pytest.param(
            "partition dev/pod/far-0 --peer dev/deploy/target",
            ("far",),
            id="from the other node",
            marks=pytest.mark.long,
        ),
        pytest.param("partition dev/deploy/target --pod any --peer dev/api", ("api",), id="the API server"),
        pytest.param(
            "loss dev/deploy/target --percent 100 --peer dev/pod/third",
            ("third",),
            id="all lost",
            marks=pytest.mark.long,
        ),
    ],
)
def test_a_cut_holds_on_every_path_and_spares_the_others(pods, forge, cluster, fault, peers):
    before = firewall(cluster)
    forge(f"fault {fault}")
    pods.assert_only_cut(*peers)
    assert "serving" in cluster.kubectl("logs", "-n", "net", "deploy/target")
    assert [one.get("lapsed") for one in forge.attached.data("status")["faults"]] == [None]
    assert cluster.get("deploy/target", "-n", "net")["status"]["readyReplicas"] == 1
    forge("fault restore --all")
    assert firewall(cluster) == before
    pods.assert_only_cut()


@pytest.mark.parametrize(
    ("direction", "sender", "receiver"), [("out", "far", "target"), ("in", "target", "far")]
)
def test_a_one_way_cut_lets_datagrams_through_the_other_way(pods, forge, direction, sender, receiver):
    forge(f"fault partition dev/deploy/target --peer dev/sts/far --direction {direction}")
    for source, sink in ((sender, receiver), (receiver, sender)):
        assert pods.order(source, ("datagrams", pods.service_addresses[sink], 5, direction)) == [0]
    eventually(lambda: pods.order(receiver, ("has_heard", direction)) == [True])
    assert pods.order(sender, ("has_heard", direction)) == [False]


@pytest.mark.needs("chromium")
def test_the_page_cuts_a_workload_off_and_restores_it(pods, forge, cluster, tmp_path):
    target = item(f"{cluster.name}/net/deployment/target")
    with chromium(tmp_path / "profile") as tab, forge.attached.running("ui") as server:
        tab.open(server.stdout.readline().strip())
        tab.sees(target, "healthy")
        tab.click(target)
        tab.choose('[data-choice="peer"]', f"{cluster.name}/net/deployment/near")
        tab.sees("#inspector", f"--peer {cluster.name}/net/deployment/near")
        tab.click(button("partition"))
        tab.sees(target, "faulted, partitioned")
        tab.misses("[aria-disabled]")
        pods.assert_only_cut("near")
        tab.click(button("restore"))
        tab.sees(target, "healthy")
        tab.misses("[aria-disabled]")
        pods.assert_only_cut()
        server.terminate()
    assert tab.errors == []


def test_loss_drops_its_share(pods, forge):
    forge("fault loss dev/deploy/target --percent 30")
    answers = pods.order("far", *[("datagrams", pods.service_addresses["target"], 100)] * 4)
    assert 130 < sum(answers) < 260  # 70% survive each way, so 196 are expected, give or take 10


def node_ports(cluster):
    """Return the address of `target`'s node port on each node."""
    nodes = cluster.get("nodes")["items"]
    return [(node["status"]["addresses"][0]["address"], NODE_PORT) for node in nodes]


@contextmanager
def echoing(address):
    with socket.create_connection(address, PATIENCE_S) as connection:
        connection.sendall(b"\n")
        assert connection.recv(1) == b"\n"
        yield connection


@pytest.fixture
def lab(forge, monkeypatch):
    for name, value in forge.attached.env.items():
        monkeypatch.setenv(name, value)
    with open_lab(forge.attached.folder) as lab:
        yield lab


@pytest.mark.parametrize(
    ("peers", "refused"),
    [
        pytest.param((), ("near", "far", "third", "host"), id="all", marks=pytest.mark.long),
        pytest.param(("dev/sts/far", "host"), ("far", "host"), id="a workload and this machine"),
        pytest.param(("dev/deploy/near",), ("near",), id="one workload", marks=pytest.mark.long),
    ],
)
def test_a_refusal_resets_and_refuses_its_peers_on_every_path(pods, lab, cluster, peers, refused):
    to_target = pods.service_addresses["target"]
    ways = (to_target, pods.pods["target"]["status"]["podIP"])
    peers = [peer.replace("dev/", f"{cluster.name}/") for peer in peers]
    pods.assert_only_cut()
    with ExitStack() as stack:
        outer = {address: stack.enter_context(echoing(address)) for address in node_ports(cluster)}
        stack.enter_context(lab.fault.refuse(f"{cluster.name}/deploy/target", peers=peers))
        for caller in ("near", "far", "third"):
            is_refused = caller in refused
            calls = [("outcome", "tcp", way, PATIENCE_S) for way in ways]
            calls.append(("outcome", "await_end" if is_refused else "open_connection", to_target, PATIENCE_S))
            errors = ["ConnectionRefusedError", "ConnectionRefusedError", "ConnectionResetError"]
            assert pods.order(caller, *calls) == (errors if is_refused else [True] * 3)
        assert pods.order("target", ("open_connection", pods.service_addresses["far"], PATIENCE_S)) == [True]
        for address, connection in outer.items():
            if "host" in refused:
                with pytest.raises(ConnectionResetError):
                    connection.recv(1)
                with pytest.raises(ConnectionRefusedError):
                    socket.create_connection(address, PATIENCE_S)
            else:
                connection.sendall(b"\n")
                assert connection.recv(1) == b"\n"
        assert cluster.get("deploy/target", "-n", "net")["status"]["readyReplicas"] == 1
    pods.assert_only_cut()


@contextmanager
def losing_resets(pods, *, only_first=False):
    """Drop the resets from `target` on its node. Only a connection's first reset has the flag ACK."""
    flags = "RST,ACK" if only_first else "RST"
    iptables = ("docker", "exec", pods.cluster.nodes[1], "iptables", "-t", "raw")
    address = pods.pods["target"]["status"]["podIP"]
    rule = ("PREROUTING", "-s", address, "-p", "tcp", "--tcp-flags", flags, flags, "-j", "DROP")
    pods.cluster.run(*iptables, "-I", *rule)
    try:
        yield
    finally:
        pods.cluster.run(*iptables, "-D", *rule)


def test_an_idle_caller_notices_a_refusal_although_its_reset_is_lost(pods, lab, cluster):
    ways = (pods.service_addresses["target"], pods.pods["target"]["status"]["podIP"])
    to_third = ("open_connection", pods.service_addresses["third"], PATIENCE_S)
    callers = ("near", "far")
    for caller in callers:
        connect = [("open_connection", way, PATIENCE_S) for way in ways]
        assert pods.order(caller, *connect, to_third) == [True] * 3
    with losing_resets(pods, only_first=True), lab.fault.refuse(f"{cluster.name}/deploy/target"):
        ends = [("outcome", "await_end", way, PATIENCE_S) for way in ways]
        for caller in callers:
            assert pods.order(caller, *ends, to_third) == ["ConnectionResetError"] * 2 + [True]
    pods.order("third", ("hang_up", ways[0]))


@pytest.mark.parametrize("are_lost", [False, True])
def test_a_refusal_fails_if_its_resets_never_reach_a_caller(pods, forge, are_lost):
    to_target = pods.service_addresses["target"]
    assert pods.order("far", ("open_connection", to_target, PATIENCE_S)) == [True]
    with losing_resets(pods) if are_lost else nullcontext():
        done = forge("fault refuse dev/deploy/target --peer dev/sts/far", check=None)
    pods.order("far", ("hang_up", to_target))
    assert (done.returncode != 0, "no reset has reached the pod far-0" in done.stderr) == (are_lost, are_lost)
    assert ("No active faults" in forge("fault list").stdout) == are_lost


@pytest.mark.usefixtures("pods")
def test_a_reset_is_evidence_and_a_probe_is_not(lab, cluster):
    target = f"{cluster.name}/deploy/target"
    with echoing(node_ports(cluster)[0]), lab.fault.refuse(target, peers="host"):
        pass
    with pytest.raises(NothingDropped), lab.fault.refuse(target, peers="host"):
        pass


def test_a_watch_sees_open_and_short_calls_between_workloads_and_no_probes(pods, lab, cluster):
    target, near = (f"{cluster.name}/net/deployment/{name}" for name in ("target", "near"))
    far, third = f"{cluster.name}/net/statefulset/far", f"{cluster.name}/net/pod/third"
    pods.assert_only_cut()
    with lab.fault.refuse(target):
        for caller in ("near", "far", "third"):
            pods.order(caller, ("outcome", "await_end", pods.service_addresses["target"], PATIENCE_S))
    with watch_calls(lab) as watch, echoing(node_ports(cluster)[1]):
        pods.order("far", ("open_connection", pods.service_addresses["target"], PATIENCE_S))
        pods.order("third", ("tcp", pods.service_addresses["target"], PATIENCE_S))
        seen = eventually(watch.read, lambda seen: Call(third, target, 7000) in seen.calls)
    callers = {call.caller: len(one.open) for call, one in seen.calls.items() if call.callee == target}
    assert callers == {far: 1, third: 0, HOST: 1}
    assert Call(HOST, near, 7000) not in seen.calls
    assert seen.listening[near] == {7000, 7001}
    assert list(seen.unobserved) == [f"{cluster.name}/net/deployment/on-host"]


def test_a_cut_from_the_api_server_stops_its_calls_to_a_service_but_not_the_node_ports(pods, forge, cluster):
    def control_plane_reaches(app):
        call = f"echo hi | timeout {CUT_S} busybox nc {pods.service_addresses[app]} 7000"
        return cluster.run("docker", "exec", cluster.nodes[0], "sh", "-c", call, check=False) == "hi\n"

    forge("fault partition dev/deploy/target dev/sts/far --peer dev/api")
    assert not any(map(control_plane_reaches, ("target", "far")))
    eventually(lambda: control_plane_reaches("near"))
    for address in node_ports(cluster):
        with echoing(address):
            pass
    assert cluster.get("sts/far", "-n", "net")["status"]["readyReplicas"] == 1
    forge("fault restore --all")
    eventually(lambda: all(map(control_plane_reaches, ("target", "far"))))


def test_refusals(pods, forge):
    for fault, reason in [
        ("partition dev/deploy/on-host", "hostNetwork"),
        ("partition dev/deploy/target --peer dev/deploy/on-host", "hostNetwork"),
        ("partition dev/sts/far --peer dev/sts/far", "on both sides"),
        ("delay dev/deploy/target --by 1s", "not delay them"),
        ("stop dev/pod/third", "no owner"),
    ]:
        assert reason in " ".join(forge(f"fault {fault}", check=2).stderr.split())
    assert pods.order("target", ("tcp", pods.service_addresses["far"], PATIENCE_S)) == [True]


def pytest_in(forge, source):
    (forge.attached.folder / "test_it.py").write_text(source)
    argv = (sys.executable, "-m", "pytest", "-q", "-rfp", "--tb=short", "--durations=4", "-pno:cacheprovider")
    options = {"cwd": forge.attached.folder, "env": forge.attached.environ, "timeout": 600}
    return subprocess.run(argv, capture_output=True, text=True, check=False, **options).stdout


VERDICTS = """
def test_nothing_is_sent(lab):
    with lab.fault.partition("dev/deploy/near", peers="dev/pod/third"):
        pass

def test_the_peer_is_replaced(lab):
    with lab.fault.partition("dev/deploy/near", peers="dev/sts/far"):
        lab.kubectl("dev", "delete", "-n", "net", "pod/far-0")
"""


@pytest.mark.long
def test_a_block_without_evidence_gets_no_verdict(pods, forge, cluster):
    output = pytest_in(forge, VERDICTS.replace('"dev', f'"{cluster.name}'))
    assert "2 failed" in output
    assert "it dropped no packet" in output
    assert "the pod far-0 was deleted or replaced" in output
    pods.look_up()


@pytest.mark.long
@pytest.mark.parametrize("point", [1, 2, 3])
def test_detach_cleans_up_after_a_killed_forge(pods, forge, cluster, point):
    forge.attached.killed_at(point, "fault", "partition", f"{cluster.name}/deploy/target")
    forge.attached.killed_at(point, "fault", "restore", "--all")
    forge("detach")
    assert pods.order("target", ("tcp", pods.service_addresses["near"], PATIENCE_S)) == [True]


@pytest.mark.long
def test_a_pod_without_a_workload_is_paused_and_killed(pods, forge, cluster):
    call = ("tcp", pods.pods["third"]["status"]["podIP"])
    forge("fault pause dev/pod/third")
    assert pods.order("near", (*call, CUT_S)) == [False]
    forge("fault restore --all")
    forge("fault kill dev/pod/third")
    forge("fault restore --all")
    assert cluster.get("pod/third", "-n", "net")["status"]["containerStatuses"][0]["restartCount"] == 1
    assert pods.order("near", (*call, PATIENCE_S)) == [True]


def test_a_controller_that_is_cut_off_from_the_api_server_loses_its_lease(cluster, forge):
    command = [
        *("kube-controller-manager", "--controllers=ttl", "--secure-port=0"),
        *("--leader-elect-resource-namespace=operator", "--leader-elect-resource-name=leader"),
        *("--leader-elect-lease-duration=10s", "--leader-elect-renew-deadline=8s"),
    ]
    spec = {"containers": [{"name": "main", "image": TOOLBOX, "command": command}]}
    rights = ("--clusterrole=cluster-admin", "--serviceaccount=operator:default")
    cluster.kubectl("create", "clusterrolebinding", "operator", *rights)
    cluster.apply("operator", workload("Deployment", "operator", spec, replicas=2))

    def holders():
        leases = cluster.get("leases", "-n", "operator")["items"]
        return [lease["spec"]["holderIdentity"].partition("_")[0] for lease in leases]

    try:
        (leader,) = eventually(holders, bool, 120)
        forge(f"fault partition dev/operator/deploy/operator --pod {leader} --peer dev/api")
        eventually(holders, lambda found: found != [leader], 120)
        logs = ("logs", "-n", "operator", leader, "--previous")
        eventually(
            lambda: cluster.kubectl(*logs, check=False), lambda text: "leaderelection lost" in text, 120
        )
    finally:
        cluster.kubectl("delete", "namespace", "operator", "--wait=false")


@pytest.fixture(scope="module")
def etcd(cluster):
    """The guide's three members, from the etcd of the node."""
    manifest = blocks(GUIDE, "yaml")[0].replace("quay.io/coreos/etcd:v3.6.5", TOOLBOX)
    (cluster.home / "etcd.yaml").write_text(manifest)
    script = blocks(GUIDE, "sh")[0].replace("praxis-forge attach --kind dev", "")
    cluster.run("bash", "-ec", f"cd {cluster.home}\n{script}")
    yield
    cluster.kubectl("delete", "statefulset/etcd", "--wait=false")


@pytest.mark.usefixtures("etcd")
def test_the_guide_finds_the_stale_read(cluster, forge):
    output = pytest_in(forge, blocks(GUIDE, "python")[0].replace('"dev', f'"{cluster.name}'))
    print(output)  # noqa: T201 - shown with -s and on failure
    assert "FAILED test_it.py::test_reads_are_never_stale[True]" in output
    assert "PASSED test_it.py::test_reads_are_never_stale[False]" in output
    assert "not linearizable" in output


@pytest.mark.long
@pytest.mark.usefixtures("etcd")
def test_a_sweep_cuts_off_each_member_only_on_request(cluster, forge):
    probe = f"kubectl --kubeconfig={cluster.env['KUBECONFIG']} get --raw /readyz"
    quick = ("--hold=2s", "--rest=1s", "--rate=2", "--recovery=5s", "--request-timeout=20s")
    sweep = ("fault", "sweep", "--report=../report", f"--command={probe}", *quick)
    assert "partition:etcd" in forge.attached(*sweep, "etcd", "--skip=pause:*", check=None).stdout
    forge.attached(*sweep, "partition:*/statefulset/etcd")
    report = json.loads((forge.attached.folder.parent / "report/sweep.json").read_text())
    rows = [(row["name"].rpartition("/")[2], row["outcome"]) for row in report["faults"]]
    assert rows == [(f"etcd-{n}", "unaffected") for n in range(3)]
