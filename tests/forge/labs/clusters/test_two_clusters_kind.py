"""The two-clusters lab on real KIND comes up, recovers and leaves nothing behind."""

import json
import secrets
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.forge.kit import two_clusters
from tests.forge.kit.desktop import block_host_to_bridge, without_linux_calls
from tests.forge.kit.distribution import registry_image
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.two_clusters import said
from tests.kind.fixtures import left_over, use_test_node
from tests.kind.flat import on_node
from tests.kit import docker_engine
from tests.kit.backends import free_port
from tests.kit.docker_api import DockerApi
from tests.kit.eventually import eventually
from tests.kit.images import python_image

pytestmark = [pytest.mark.kind, pytest.mark.long]

WHOLE = "door > west > east"
BASE = "praxis.test/echo-base:dev"


@dataclass(frozen=True, slots=True)
class Two:
    forge: Forge
    port: int
    engine: DockerApi


@pytest.fixture(scope="module")
def lab(docker: DockerApi, kind, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Two]:
    python_image(docker, BASE)
    folder = tmp_path_factory.mktemp("two")
    mark = secrets.token_hex(3)
    port = two_clusters.copied(folder, f"two-{mark}")
    use_test_node(folder / "forge.yaml", announce_delay_s=10)
    registry = f"\nspec:\n  registry: {{local: true, image: '{registry_image(docker)}'}}\n"
    two_clusters.replaced(folder / "forge.yaml", "\nspec:\n", registry)
    state = folder / "xdg"
    env = {**kind.env, "ECHO_BASE": BASE, "XDG_STATE_HOME": str(state), "FORGE_RUNTIME": "docker"}
    forge = ForkedForge(folder, env, timeout_s=500)
    before = left_over(docker)
    try:
        forge("up")
        yield Two(forge, port, docker)
    finally:
        forge("down")
    assert left_over(docker) == before
    assert not (folder / ".forge").exists()


def planned(lab: Two) -> list[str]:
    return [f"{c['verb']} {c['kind']}/{c['name']}" for c in lab.forge.data("plan")["changes"]]


def pods(lab: Two) -> str:
    return lab.forge("cluster", "kubectl", "east", "--", "get", "pods", "-n", "echo", "-o", "name").stdout


def test_a_request_passes_through_west_to_east(lab: Two) -> None:
    assert said(lab.port) == WHOLE


def test_a_second_up_changes_and_restarts_nothing(lab: Two) -> None:
    lab.forge("evidence", "mark")
    assert "No changes" in lab.forge("up").stdout
    assert lab.forge.data("evidence", "diff")["differences"] == []
    assert lab.forge.data("status")["ok"]


def test_a_live_update_serves_as_soon_as_up_returns(lab: Two) -> None:
    program = lab.forge.folder / "app/echo.py"
    two_clusters.replaced(program, "{NAME} > ", "{NAME} >> ")
    assert "live update of echo.py" in lab.forge("plan").stdout
    before = pods(lab)
    progress = lab.forge("up").stderr
    assert ("as a layer" in progress, "building in full" in progress) == (True, False)
    assert said(lab.port) == "door >> west >> east"
    assert planned(lab) == []
    assert pods(lab) == before
    two_clusters.replaced(program, "{NAME} >> ", "{NAME} > ")
    lab.forge("up")
    assert said(lab.port) == WHOLE


def test_a_live_update_that_crashes_is_reported_and_the_next_one_mends_it(lab: Two) -> None:
    program = lab.forge.folder / "app/echo.py"
    working = program.read_text()
    program.write_text("raise SystemExit('no echo today')")
    failed = lab.forge("up", check=None)
    assert (failed.returncode != 0, "no echo today" in failed.stderr) == (True, True)
    program.write_text(working)
    lab.forge("up")
    assert said(lab.port) == WHOLE
    assert planned(lab) == []


def test_a_resumed_lab_serves_at_once_and_has_restarted_nothing(lab: Two) -> None:
    lab.forge("evidence", "mark")
    lab.forge("suspend")
    paused = {c.name for c in lab.engine.containers() if c.status == "paused"}
    assert paused >= {f"two-{name}-control-plane" for name in two_clusters.CLUSTERS}
    assert lab.forge.data("status")["suspended"]
    lab.forge("resume")
    assert said(lab.port) == WHOLE
    assert lab.forge.data("evidence", "diff")["differences"] == []


def test_addresses_are_disjoint_and_inside_the_lab_network(lab: Two) -> None:
    shown = lab.forge.data("cluster", "list")
    assert [c["name"] for c in shown["clusters"]] == ["east", "west"]
    addresses = set()
    for cluster in ("east", "west"):
        out = lab.forge("cluster", "kubectl", cluster, "--", "get", "service", "echo", "-n", "echo").stdout
        addresses.add(out.splitlines()[1].split()[3])
    assert len(addresses) == 2


def forward_east(lab: Two, forge: Forge) -> int:
    config, port = lab.forge.folder / "forge.yaml", free_port()
    document = yaml.safe_load(config.read_text())
    document["spec"]["forwards"] = [
        {"name": "echo", "cluster": "east", "namespace": "echo", "localPort": port}
    ]
    config.write_text(yaml.safe_dump(document, sort_keys=False))
    assert [change["kind"] for change in forge.data("up")["plan"]["changes"]] == ["forward"]
    return port


def test_a_forward_needs_neither_linux_nor_a_route_and_outlives_pods(lab: Two, tmp_path: Path) -> None:
    desktop = Forge(lab.forge.folder, {**lab.forge.env, **without_linux_calls(tmp_path)}, timeout_s=500)
    subnet = json.loads((lab.forge.folder / ".forge/state.json").read_text())["network"]["subnet"]
    with block_host_to_bridge(subnet):
        port = forward_east(lab, desktop)
        assert said(port) == "east"
        lab.forge("fault", "kill", "east/echo/deployment/echo")
        lab.forge("fault", "restore", "--all")
        assert eventually(lambda: response(port)) == "east"


def restart_engine(lab: Two) -> None:
    home = docker_engine.EngineHome(Path(lab.engine.socket_path).parent)
    docker_engine.halt(home)
    docker_engine.launch(home)


def running(lab: Two) -> dict[str, str | None]:
    return {c.name: c.address for c in lab.engine.containers() if c.is_up and c.name.startswith("two-")}


def test_a_stopped_lab_survives_an_engine_restart_and_answers_as_soon_as_start_returns(lab: Two) -> None:
    port, before = forward_east(lab, lab.forge), running(lab)
    lab.forge("stop")
    restart_engine(lab)
    assert (running(lab), response(port)) == ({}, None)
    assert lab.forge.data("status")["stopped"]
    lab.forge("start")
    assert (said(lab.port), said(port)) == (WHOLE, "east")
    assert running(lab) == before
    assert planned(lab) == []


def test_after_an_engine_restart_the_lab_answers_as_soon_as_up_returns(lab: Two) -> None:
    restart_engine(lab)
    assert {"start cluster/east", "start cluster/west"} <= set(planned(lab))
    lab.forge("up")
    assert said(lab.port) == WHOLE
    assert planned(lab) == []


def expose(lab: Two, cluster: str, count: int) -> None:
    """Give the cluster's echo server *count* further LoadBalancer Services, and wait for their addresses."""
    spec = {"type": "LoadBalancer", "selector": {"app": "echo"}, "ports": [{"port": 8080}]}
    names = ({"name": f"extra-{number}", "labels": {"extra": "yes"}} for number in range(count))
    file = lab.forge.folder / "extra.yaml"
    file.write_text(
        "---\n".join(
            yaml.safe_dump({"apiVersion": "v1", "kind": "Service", "metadata": one, "spec": spec})
            for one in names
        )
    )
    kubectl(lab, cluster, "apply", "-f", str(file))
    kubectl(lab, cluster, "wait", "-f", str(file), "--for=jsonpath={.status.loadBalancer.ingress[0].ip}")


def kubectl(lab: Two, cluster: str, *args: str) -> str:
    return lab.forge("cluster", "kubectl", cluster, "--", "-n", "echo", *args).stdout


def balancers(lab: Two) -> dict[tuple[str, str], str]:
    found = lab.forge.data("status")["loadBalancers"]
    return {(one["cluster"], one["name"]): one["addresses"][0] for one in found}


ASK_EACH = """
import sys, urllib.request
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
for address in sys.argv[1:]:
    print(direct.open(f"http://{address}:8080/alive", timeout=20).read().decode())
"""


def test_each_load_balancer_is_reached_after_a_doubled_pool_and_an_engine_restart(lab: Two) -> None:
    first = balancers(lab)
    (door,) = (one for one in lab.engine.containers() if one.name.endswith("-door"))
    two_clusters.replaced(lab.forge.folder / "forge.yaml", "poolSize: 8", "poolSize: 16")
    assert sorted(planned(lab)) == ["update balancer/east", "update balancer/west"]
    lab.forge("up")
    for cluster in two_clusters.CLUSTERS:
        expose(lab, cluster, 8)  # with `echo`, that is one more than the first range holds
    grown = balancers(lab)
    assert first.items() <= grown.items()
    assert len(set(grown.values())) == 18

    restart_engine(lab)
    lab.forge("up")
    assert balancers(lab) == grown
    assert lab.engine.container(door.name).id == door.id
    for cluster, other in (("east", "west"), ("west", "east")):
        addresses = [address for (owner, _), address in grown.items() if owner == cluster]
        ask = ("python3", "-c", ASK_EACH, *addresses)
        assert lab.engine.exec(door.name, ask).text.split() == [cluster] * 9
        assert kubectl(lab, other, "exec", "deployment/echo", "--", *ask).split() == [cluster] * 9
    assert (said(lab.port), planned(lab)) == (WHOLE, [])
    for cluster in two_clusters.CLUSTERS:
        kubectl(lab, cluster, "delete", "services", "--selector=extra")


def test_up_restores_a_faulted_workload(lab: Two) -> None:
    lab.forge("fault", "stop", "east/echo/deployment/echo")
    lab.forge("up")
    assert planned(lab) == []
    assert eventually(lambda: response(lab.port)) == WHOLE


def response(port: int) -> str | None:
    try:
        return said(port)
    except OSError:  # a ready pod joins its Service a moment after the rollout
        return None


def test_a_partition_separates_only_its_sides_and_its_direction(lab: Two, docker) -> None:
    east, west = (f"two-{name}-control-plane" for name in two_clusters.CLUSTERS)

    def arrives(sender, receiver):
        """Whether the receiver counts a datagram to a port that nobody uses."""
        count = "iptables -w -t mangle -L INPUT -nvx | awk '/dpt:9 *$/ {print $1}'"
        before = on_node(docker, receiver, count)
        on_node(docker, sender, f"bash -c 'echo >/dev/udp/{docker.container(receiver).address}/9'")
        return on_node(docker, receiver, count) != before

    def rules():
        return [on_node(docker, node, "tc qdisc; tc filter show dev eth0") for node in (east, west)]

    for node in (east, west):
        on_node(docker, node, "iptables -w -t mangle -A INPUT -p udp --dport 9")
    lab.forge("fault", "partition", "west", "--peer=east", "--direction=out")
    assert (arrives(west, east), arrives(east, west)) == (False, True), rules()
    lab.forge("fault", "restore", "west")
    lab.forge("fault", "partition", "door", "--peer=west")
    assert arrives(west, east), rules()
    with pytest.raises(OSError, match=r"closed|reset|timed out"):
        said(lab.port)
    lab.forge("fault", "restore", "--all")
    assert "htb" not in "".join(rules())
    assert eventually(lambda: response(lab.port)) == WHOLE
