"""The restore of faults on pods whose node someone else has paused or restarted."""

import pytest

from tests.real.plain_kind.cluster import pod_spec, workload

pytestmark = pytest.mark.kind

SERVER = (
    "import http.server as s; s.ThreadingHTTPServer(('', 8080), s.SimpleHTTPRequestHandler).serve_forever()"
)


@pytest.fixture
def forge(cluster, tmp_path):
    """Forge, attached, with a paused and partitioned pod on the first worker."""
    web = f"{cluster.name}/held/deployment/web"
    probe = {"httpGet": {"port": 8080}, "periodSeconds": 1}
    spec = pod_spec(f"{SERVER} # held", cluster.workers[0], readinessProbe=probe)
    cluster.apply("held", workload("Deployment", "web", spec))
    attached = cluster.forge(tmp_path / "project")
    attached("attach", "--kind", cluster.name)
    attached("fault", "partition", web)
    attached("fault", "pause", web)
    yield attached
    for node in cluster.workers:
        cluster.run("docker", "unpause", node, check=False)
    attached("detach")
    cluster.kubectl("delete", "-n", "held", "deployment/web", "--cascade=foreground")


def traces_of_faults(cluster):
    """Return the first worker's stopped servers, and the firewall rules that Forge has set there."""
    on_node = ("docker", "exec", cluster.workers[0])
    processes = cluster.run(*on_node, "ps", "-ww", "-eo", "stat,args").splitlines()
    rules = cluster.run(*on_node, "iptables", "-t", "mangle", "-S").splitlines()
    stopped = [line for line in processes if line.startswith("T") and "# held" in line]
    return stopped + [rule for rule in rules if "FORGE" in rule]


def test_faults_stay_recorded_until_their_paused_node_continues(cluster, forge):
    own, other = cluster.workers
    cluster.run("docker", "pause", own)
    for command in (("fault", "restore", "--all"), ("detach",)):
        failed = forge(*command, check=1)
        assert f"docker unpause {own}" in failed.stdout + failed.stderr
        assert len(forge.data("fault", "list")["faults"]) == 2
    cluster.run("docker", "unpause", own)
    assert traces_of_faults(cluster)

    cluster.run("docker", "pause", other)  # it has none of the pods
    forge("fault", "restore", "--all")
    assert forge.data("fault", "list")["faults"] == []
    assert traces_of_faults(cluster) == []


@pytest.mark.long
@pytest.mark.parametrize("command", ["stop", "restart"])
def test_a_node_that_has_stopped_or_restarted_needs_no_undoing(cluster, forge, command):
    cluster.kubectl(
        "wait", "-n", "held", "deployment/web", "--for=condition=Available=False", "--timeout=60s"
    )
    cluster.run("docker", command, "-t", "0", cluster.workers[0])
    try:
        forge("fault", "restore", "--all")
    finally:
        cluster.run("docker", "start", cluster.workers[0])
    assert forge.data("fault", "list")["faults"] == []
    assert traces_of_faults(cluster) == []
