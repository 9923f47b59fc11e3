"""Load-balancer addresses and their captures, as Services and pools change on embedded clusters."""

from pathlib import Path

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import runtime_environ, write_lab

pytestmark = [pytest.mark.slow, pytest.mark.needs("kubectl")]

IP = "{.status.loadBalancer.ingress[0].ip}"
MAKE = ["kubectl", "create", "service", "loadbalancer", "gw", "--tcp=8080"]
STACKS = {
    "gateway": {
        "steps": [
            {"type": "exec", "command": MAKE, "unless": ["test", "-e", "rows"]},
            {"type": "capture", "resource": "service/gw", "jsonpath": f"http://{IP}:8080", "key": "url"},
            {"type": "capture", "resource": "service/gw", "jsonpath": "{.metadata.uid}", "key": "join-token"},
            {"type": "exec", "command": ["sh", "-c", "echo row >>rows"]},
        ]
    },
    "peer": {"steps": [{"type": "configmap", "name": "peer", "data": {"url": "{{ captures.east.url }}"}}]},
}


def write(folder, pool_size=2):
    clusters = [{"name": "east", "stacks": ["gateway"]}, {"name": "west", "stacks": ["peer"]}]
    write_lab(folder, network={"loadBalancer": {"poolSize": pool_size}}, clusters=clusters, stacks=STACKS)


@pytest.fixture
def forge(request, tmp_path):
    write(tmp_path)
    forge = ForkedForge(tmp_path, runtime_environ(request, "embedded", tmp_path, None), timeout_s=200)
    try:
        forge("up")
        yield forge
    finally:
        forge("down")


def kubectl(forge, cluster, *args):
    return forge("cluster", "kubectl", cluster, "--", *args).stdout


def expose(forge, name):
    kubectl(forge, "east", "create", "service", "loadbalancer", name, "--tcp=8080")
    kubectl(forge, "east", "wait", f"service/{name}", f"--for=jsonpath={IP}")
    return kubectl(forge, "east", "get", f"service/{name}", f"-ojsonpath={IP}")


def problems(forge):
    found = forge.data("status", check=None)
    return [line for row in found["resources"] for line in row["drift"]]


def test_the_readers_of_a_capture_follow_a_service_that_was_made_again(forge):
    old = kubectl(forge, "east", "get", "service/gw", f"-ojsonpath={IP}")
    kubectl(forge, "east", "delete", "service", "gw")
    assert problems(forge) == []

    expose(forge, "other")
    expose(forge, "spare")
    kubectl(forge, "east", *MAKE[1:])  # the pool is used up, so it waits for an address
    assert problems(forge) == []

    kubectl(forge, "east", "delete", "service", "spare")
    kubectl(forge, "east", "wait", "service/gw", f"--for=jsonpath={IP}")
    new = kubectl(forge, "east", "get", "service/gw", f"-ojsonpath={IP}")
    assert problems(forge) == [f"the capture url has changed: http://{old}:8080 -> http://{new}:8080"]
    assert [change["name"] for change in forge.data("plan")["changes"]] == ["west/peer/01-configmap"]

    forge("up")
    assert kubectl(forge, "west", "get", "cm/peer", "-ojsonpath={.data.url}") == f"http://{new}:8080"
    assert (forge.folder / "rows").read_text() == "row\n"
    assert problems(forge) == []


def test_the_readers_follow_a_service_that_the_same_up_makes_again(forge):
    remake = "kubectl delete service gw && kubectl create service loadbalancer gw --tcp=9090"
    port = {"type": "capture", "resource": "svc/gw", "jsonpath": "{..port}", "key": "port"}
    stacks = {
        "port": {"steps": [port]},
        "tool": {"steps": [{"type": "exec", "command": ["sh", "-c", f"{remake} && echo row >>remade"]}]},
        "peer": {
            "steps": [{"type": "configmap", "name": "peer", "data": {"port": "{{ captures.east.port }}"}}]
        },
    }
    for east, expected in ((["port"], "8080"), (["port", "tool"], "9090")):
        clusters = [{"name": "east", "stacks": east}, {"name": "west", "stacks": ["peer"]}]
        write_lab(forge.folder, network={"loadBalancer": {"poolSize": 2}}, clusters=clusters, stacks=stacks)
        changes = forge.data("up")["plan"]["changes"]
        assert kubectl(forge, "west", "get", "cm/peer", "-ojsonpath={.data.port}") == expected
    assert [change["name"] for change in changes] == ["east/tool/01-exec", "west/peer/01-configmap"]
    assert (forge.folder / "remade").read_text() == "row\n"
    assert problems(forge) == []


def test_a_pool_grows_and_gives_up_only_unused_addresses(forge):
    expose(forge, "second")
    write(forge.folder, pool_size=4)
    forge("up")
    third = expose(forge, "third")

    write(forge.folder, pool_size=2)
    for command in ("plan", "up"):
        assert f"Service default/third has {third}" in forge(command, check=2).stderr

    kubectl(forge, "east", "delete", "service", "third")
    forge("up")
    assert problems(forge) == []
    assert (forge.folder / "rows").read_text() == "row\n"


def test_a_reader_of_a_stopped_cluster_starts_with_its_files(request, tmp_path):
    reader = {
        "name": "reader",
        "image": "shell",
        "env": {"API": "{{ clusters.east.apiServer }} {{ captures.east.url }}"},
        "args": ["sh", "-c", "echo run >>runs; wc -l <runs; exec sleep 900"],
    }
    clusters = [{"name": "east", "stacks": ["gateway"]}]
    images = [{"name": "shell", "process": []}]
    write_lab(
        tmp_path, clusters=clusters, stacks={"gateway": STACKS["gateway"]}, images=images, services=[reader]
    )
    forge = ForkedForge(tmp_path, runtime_environ(request, "embedded", tmp_path, None), timeout_s=200)
    try:
        forge("up")
        forge("stop")
        assert problems(forge) == []
        forge("start")
        assert forge("service", "logs", "reader").stdout.split()[-1] == "2"
    finally:
        forge("down")


def test_status_and_output_show_the_addresses_and_hide_secrets(forge):
    address = kubectl(forge, "east", "get", "service/gw", f"-ojsonpath={IP}")
    (row,) = [line for line in forge("status").stdout.splitlines() if "east/service/gw" in line]
    assert row.endswith(f"{address}:8080")
    assert forge.data("status")["loadBalancers"] == [
        {"cluster": "east", "namespace": "default", "name": "gw", "addresses": [address], "ports": [8080]}
    ]

    outputs = forge.data("output")["outputs"]
    assert outputs["loadBalancers.east.default.gw"] == address
    assert outputs["captures.east.join-token"] == "***"
    assert Path(outputs["clusters.west.kubeconfig"]).is_file()
    assert forge("output", "east.url").stdout == f"http://{address}:8080\n"

    uid = kubectl(forge, "east", "get", "service/gw", "-ojsonpath={.metadata.uid}")
    refused = forge("output", "join-token", check=2)
    assert (refused.stdout, "--reveal" in refused.stderr) == ("", True)
    assert forge("output", "join-token", "--reveal").stdout == f"{uid}\n"
    assert "clusters.east.kubeconfig" in forge("output", "kubeconfig", check=2).stderr


def test_an_inserted_step_does_not_make_the_plan_undo_a_moved_one(request, tmp_path):
    tool = {"type": "exec", "command": ["true"], "undo": ["touch", "undone"]}
    first = {"type": "configmap", "name": "first"}

    def write_steps(*steps):
        write_lab(tmp_path, clusters=[{"name": "east", "stacks": ["s"]}], stacks={"s": {"steps": steps}})

    write_steps(tool)
    forge = ForkedForge(tmp_path, runtime_environ(request, "embedded", tmp_path, None), timeout_s=200)
    try:
        forge("up")
        write_steps(first)
        assert "runs its undo command" in forge("plan").stdout
        write_steps(first, tool)
        assert "undo" not in forge("plan").stdout
        forge("up")
        assert not (tmp_path / "undone").exists()
    finally:
        forge("down")


def test_a_plan_says_which_step_is_skipped(request, tmp_path):
    step = {"type": "namespace", "name": "hub", "when": "{{ cluster.name }} == east"}
    clusters = [{"name": name, "stacks": ["hub"]} for name in ("east", "west")]
    write_lab(tmp_path, clusters=clusters, stacks={"hub": {"steps": [step]}})
    plan = ForkedForge(tmp_path, runtime_environ(request, "embedded", tmp_path, None))("plan").stdout
    east, west = (line for line in plan.splitlines() if "namespace" in line)
    assert (east.split()[-1], "skipped, because its `when` is false" in west) == ("hub", True)
