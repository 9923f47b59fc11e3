"""Faults in a cluster that plain kind has made: as an attachment, and as a lab's `driver: existing`."""

import json
import re

import pytest

from tests.forge.kit import drilled
from tests.forge.kit.compose import HEAD
from tests.forge.kit.released_forge import run_released
from tests.kit.eventually import eventually
from tests.real.plain_kind.cluster import pod_spec, service, workload

pytestmark = pytest.mark.kind

PROGRAM = """
import http.server, signal, sys
def record(text):
    with open("/trace/web", "a") as file:
        print(text, file=file)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(record("SIGTERM")))
record("start")
print("serving")
http.server.ThreadingHTTPServer(("", 8080), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
QUICK = ("--hold=2s", "--rest=1s", "--rate=4", "--request-timeout=1s")


@pytest.fixture(scope="module")
def url(cluster):
    """Deploy a web server that writes its starts and signals to its node, and return its address."""
    spec = pod_spec(PROGRAM, cluster.nodes[1], volumeMounts=[{"name": "trace", "mountPath": "/trace"}])
    spec["volumes"] = [{"name": "trace", "hostPath": {"path": "/var/trace", "type": "DirectoryOrCreate"}}]
    exposed = service("web", "web", [{"port": 8080, "nodePort": 30080}], type="NodePort")
    cluster.apply("shop", workload("Deployment", "web", spec), exposed)
    yield f"http://{cluster.get('node', cluster.nodes[1])['status']['addresses'][0]['address']}:30080/"
    cluster.kubectl("delete", "namespace", "shop")


def trace(cluster):
    return cluster.run("docker", "exec", cluster.nodes[1], "cat", "/var/trace/web").split()


def is_stopped(cluster):
    """Whether the server's process is under SIGSTOP."""
    processes = cluster.run("docker", "exec", cluster.nodes[1], "ps", "-ww", "-eo", "stat,args").splitlines()
    (server,) = (line for line in processes if "/trace/web" in line)
    return server.startswith("T")


def identities(cluster):
    return [(one["metadata"]["uid"], one["spec"]) for one in cluster.get("deploy,svc", "-n", "shop")["items"]]


def rows(forge, *arguments, check):
    output = forge("fault", "sweep", "--report=../report", *QUICK, *arguments, check=check).stdout
    report = json.loads((forge.folder.parent / "report/sweep.json").read_text())
    return output, {
        row["name"].replace("/shop/deployment/web", ""): row["outcome"] for row in report["faults"]
    }


def test_an_attached_cluster_takes_each_fault_and_is_left_as_it_was(cluster, url, tmp_path):
    forge = cluster.forge(tmp_path / "project")
    forge.env = {**forge.env, "KUBECONFIG": str(tmp_path / "none")}  # the user's contexts play no part
    name, before = cluster.name, identities(cluster)
    web = f"{name}/deployment/web"
    assert name in forge("attach", "--kind", "remote", check=2).stderr
    assert f"{name}/shop/deployment/web" in forge.data("attach", "--kind", name)["workloads"]
    assert f"{web}  ready" in forge("status").stdout
    assert "serving" in forge("logs", "web").stdout
    for refused in (("fault", "stop", name), ("fault", "partition", name), ("down",)):
        forge(*refused, check=2)

    output, outcomes = rows(forge, f"--url={url}", "pause:web", "kil?:web", check=6)
    assert outcomes == {f"pause:{name}": "down", f"kill:{name}": "skipped"}
    assert "kill:web" in output

    starts = trace(cluster)
    forge("fault", "kill", web)
    assert trace(cluster) == starts  # no SIGTERM came first
    forge("fault", "restore", web)
    forge("fault", "pause", web)
    assert is_stopped(cluster)
    forge("detach")
    assert not is_stopped(cluster)
    assert identities(cluster) == before
    assert list(forge.folder.iterdir()) == []


@pytest.mark.long
def test_a_lab_on_the_cluster_keeps_its_rows_and_pauses_on_request(cluster, url, tmp_path):
    forge = cluster.forge(tmp_path / "lab")
    # A lab sweeps only the namespaces that it uses, so its context must have that of the workload.
    kubeconfig = tmp_path / "kubeconfig"
    kubeconfig.write_text(cluster.kubectl("config", "view", "--raw"))
    cluster.kubectl(f"--kubeconfig={kubeconfig}", "config", "set-context", "--current", "--namespace=shop")
    forge.env = {**forge.env, "KUBECONFIG": str(kubeconfig)}
    clusters = [{"name": "dev", "driver": "existing", "context": f"kind-{cluster.name}"}]
    (forge.folder / "forge.yaml").write_text(
        HEAD % "existing" + json.dumps({"spec": {"clusters": clusters}})[1:-1]
    )
    web = "dev/shop/deployment/web"
    forge("up", "--runtime=docker")
    try:
        output, outcomes = rows(forge, f"--url={url}", "web", check=6)
        assert outcomes == {"kill:dev": "skipped"}
        assert "web pause:web" in output
        assert rows(forge, f"--url={url}", "pause:web", check=6)[1] == {"pause:dev": "down"}

        forge("fault", "kill", web)
        assert eventually(lambda: trace(cluster)[-1] == "SIGTERM")
        forge("fault", "restore", web)
        forge("fault", "pause", web)
        assert is_stopped(cluster)
    finally:
        forge("down")
    assert not is_stopped(cluster)


@pytest.mark.parametrize(("mode", "code"), [("keeps", 6), ("fixed", 0)])
def test_a_drill_judges_each_workload_and_replaces_the_pods_of_the_culprit(cluster, tmp_path, mode, code):
    store = service("store", "store", [{"port": 7000}])
    exposed = service("web", "web", [{"port": 8000, "nodePort": 30081}], type="NodePort")
    cluster.apply(mode, workload("Deployment", "store", pod_spec(drilled.STORE, port=7000)), store)
    address = cluster.get("svc/store", "-n", mode)["spec"]["clusterIP"]
    env = [{"name": "MODE", "value": mode}, {"name": "STORE", "value": address}]
    subscriber = workload("Deployment", "worker", pod_spec(drilled.SUBSCRIBER, readinessProbe=None, env=env))
    cluster.apply(
        mode, workload("Deployment", "web", pod_spec(drilled.WEB, port=8000, env=env)), subscriber, exposed
    )
    node = cluster.get("node", cluster.nodes[1])["status"]["addresses"][0]["address"]
    forge = cluster.forge(tmp_path / "project")
    try:
        forge("attach", "--kind", cluster.name)
        flags = ["--recovery=15s"] if code else ["--recovery=60s", "--stop"]
        output, found = drilled.drill(forge, f"--url=http://{node}:30081/", "--restart", *flags, check=code)
        row = found[f"{cluster.name}/{mode}/deployment/store"]
        assert drilled.culprits(row) == ([f"{cluster.name}/{mode}/deployment/web"] if code else [])
        assert drilled.pairs(forge)["worker"] == ("did-not-reconnect" if code else "recovered")
        assert row["stops"] == (0 if code else 1)
        assert f"Not tested: the API server of {cluster.name}" in output
    finally:
        forge("detach")
        cluster.kubectl("delete", "-n", mode, "deploy,svc", "--all", "--cascade=foreground")


@pytest.mark.long
def test_a_sweep_waits_for_a_readiness_probe_and_names_a_lone_pod(cluster, tmp_path):
    probe = {"httpGet": {"port": 8080}, "periodSeconds": 3}
    spec = pod_spec(
        "import http.server; http.server.test(http.server.SimpleHTTPRequestHandler, port=8080)",
        readinessProbe=probe,
    )
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "lone"}, "spec": spec}
    exposed = service("pair", "pair", [{"port": 8080, "nodePort": 30082}], type="NodePort")
    cluster.apply("probed", workload("Deployment", "pair", spec, replicas=2), exposed, pod)
    url = f"--url=http://{cluster.get('node', cluster.nodes[1])['status']['addresses'][0]['address']}:30082/"
    forge = cluster.forge(tmp_path / "project")
    try:
        forge("attach", "--kind", cluster.name)
        output = forge("fault", "sweep", url, "*/probed/*").stdout
        assert re.search("pause:.*/pair +recovered", output)
        assert f"left out: {cluster.name}/probed/pod/lone. To sweep them, add: '*/pod/*'" in output
        assert re.search("pause:.*/lone +unaffected", forge("fault", "sweep", url, "*/pod/*").stdout)
    finally:
        forge("detach")
        cluster.kubectl("delete", "namespace", "probed")


@pytest.mark.long
def test_a_pod_fault_of_the_last_release_is_restored(cluster, url, tmp_path):
    forge = cluster.forge(tmp_path / "project")

    def rules():
        return cluster.run("docker", "exec", cluster.nodes[1], "iptables-save")

    run_released(forge, "0.10.0", "attach", "--kind", cluster.name)
    run_released(forge, "0.10.0", "fault", "partition", f"{cluster.name}/shop/deployment/web")
    assert [fault.get("lapsed") for fault in forge.data("status", check=None)["faults"]] == [None]
    assert "FORGE-POD" in rules()
    forge("detach")
    assert "FORGE-POD" not in rules()
