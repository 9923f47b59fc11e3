"""Partitions, delay and loss between three plain services on the embedded runtime."""

import json
import secrets
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from forge.api import open_lab
from forge.errors import ToolMissing, Unhealthy
from tests.forge.kit.praxis_forge import processes_left
from tests.forge.kit.runtime_labs import running_lab, write_lab

pytestmark = pytest.mark.slow

AGENT = [sys.executable, "-IS", str(Path(__file__).parents[2] / "kit" / "peer_agent.py")]
SERVICE = {
    "image": "app",
    "network": "environment",
    "args": AGENT,
    "restart": "always",
    "ports": ["127.0.0.1::7000"],
    "healthCheck": {"type": "tcp", "port": 7000, "interval": "200ms", "retries": 300},
}
WAYS = ("open", "connect", "blocking", "connected-udp", "sendto", "sendmsg", "sendmmsg")
OTHERS = ("n2", "n3")  # a fault without peers would fail a test that steers n1 from this machine
ECHOES = tuple(way for way in WAYS if way != "connect")


class Peers:
    def __init__(self, lab):
        self.lab = lab
        self.controls = {name: lab.address(name) for name in ("n1", "n2", "n3")}
        self.addresses = {name: self.live(name).address for name in self.controls}

    def live(self, name):
        return next(row.live for row in self.lab.status().rows if row.key.name == name)

    def tell(self, name, line):
        with socket.create_connection(self.controls[name], timeout=120) as control:
            control.sendall(f"{line}\n".encode())
            return control.recv(200).decode()

    def tries(self, sender, receiver, wait_s, ways=WAYS):
        with ThreadPoolExecutor(len(ways)) as pool:
            lines = [f"{way} {self.addresses[receiver]}/{wait_s}" for way in ways]
            return dict(zip(ways, pool.map(lambda line: self.tell(sender, line), lines), strict=True))

    def times(self, sender, receiver, ways=WAYS):
        """Fails unless each way gets through."""
        return [float(answer) for answer in self.tries(sender, receiver, 60, ways).values()]

    def is_cut(self, sender, receiver):
        return set(self.tries(sender, receiver, 0.4).values()) == {"silence"}


@pytest.fixture(scope="module")
def peers(tmp_path_factory):
    folder = tmp_path_factory.mktemp("peers")
    services = [{"name": name, **SERVICE} for name in ("n1", "n2", "n3")]
    services.append({"name": "direct", **SERVICE, "autoStart": False, "env": {"FORGE_DIRECT_NETWORK": "1"}})
    spec = {
        "runtime": {"provider": "embedded"},
        "images": [{"name": "app", "process": []}],
        "services": services,
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "peers"}}
    (folder / "forge.yaml").write_text(json.dumps({**head, "spec": spec}))
    with pytest.MonkeyPatch.context() as patch, open_lab(folder, name=f"p{secrets.token_hex(4)}") as lab:
        patch.setenv("XDG_STATE_HOME", str(folder / "xdg"))
        try:
            lab.up()
            yield Peers(lab)
        finally:
            lab.down()
    assert processes_left(folder) == {}


def test_a_partition_cuts_open_and_new_traffic_and_heals(peers):
    peers.times("n1", "n2")
    peers.times("n2", "n1")
    with peers.lab.fault.partition("n1", peers=OTHERS):
        assert peers.is_cut("n1", "n2")
        assert peers.is_cut("n2", "n1")
        assert peers.is_cut("n3", "n1")
        peers.times("n2", "n3")
        assert peers.lab.status().ok
    peers.times("n1", "n2")
    peers.times("n3", "n1")


def test_a_partition_binds_a_command_in_the_service(peers):
    def attempt(wait_s):
        return peers.lab.exec("n1", *AGENT, "open", f"{peers.addresses['n2']}/{wait_s}").stdout.strip()

    assert float(attempt(60)) > 0
    with peers.lab.fault.partition("n1"):
        assert attempt(0.2) == "silence"


def test_a_partition_outlasts_restarts_of_both_sides(peers):
    lab = peers.lab
    with lab.fault.partition("n1", peers="n2"):
        lab.fault.kill("n1").restore()
        before = peers.live("n2").pid
        peers.tell("n2", "exit")
        lab.wait_until(lambda: peers.live("n2").pid not in (None, before) and lab.status().ok, within="1m")
        assert peers.is_cut("n1", "n2")
        assert peers.is_cut("n2", "n1")
    peers.times("n1", "n2")
    lab.fault.kill("n3").restore()  # its connections led to the earlier runs


def test_a_delay_reaches_open_connections_and_an_inner_one_gives_way_again(peers):
    peers.times("n1", "n2")
    with peers.lab.fault.delay("n1", peers=OTHERS, by="150ms") as outer:
        with peers.lab.fault.delay("n1", peers=OTHERS, by="1ms"):
            pass
        assert peers.lab.fault.active() == outer.faults
        assert min(peers.times("n1", "n2", ECHOES)) >= 0.3


def test_loss_drops_a_share_of_the_datagrams_and_no_byte_of_a_stream(peers):
    with peers.lab.fault.loss("n1", peers=OTHERS, percent=50, direction="out"):
        answer = peers.tries("n1", "n2", 4, ["count"])["count"]
    assert 15 <= int(answer.split()[1]) <= 85
    with peers.lab.fault.loss("n1", peers=OTHERS, percent=10):
        peers.times("n1", "n2", ["open", "blocking"])


def test_a_dead_peer_is_silent_like_a_stopped_container(peers):
    with peers.lab.fault.kill("n3"):
        answers = peers.tries("n1", "n3", 0.4, ["connect", "blocking"])
    assert list(answers.values()) == ["silence"] * 2


def test_a_link_that_would_miss_a_service_fails_up_before_any_change(tmp_path):
    services = [{"name": "a", **SERVICE}, {"name": "b", **SERVICE, "env": {"FORGE_DIRECT_NETWORK": 1}}]
    network = {"links": [{"between": ["a", "b"], "delay": "50ms"}]}
    write_lab(tmp_path, images=[{"name": "app", "process": []}], services=services, network=network)
    with open_lab(tmp_path, runtime="embedded") as lab:
        with pytest.raises(ToolMissing, match=r"FG0795.*cannot apply link/a:b.*service b sets"):
            lab.up()
        assert not lab.is_up


def test_a_health_gate_waits_for_the_other_faults_to_end(request, tmp_path, caplog):
    quorum = tmp_path / "quorum"
    quorum.touch()
    check = {"type": "exec", "command": ["test", "-e", str(quorum)], "interval": "50ms", "timeout": "30s"}
    services = [{"name": "a", **SERVICE, "healthCheck": check}, {"name": "b", **SERVICE}]
    write_lab(tmp_path, images=[{"name": "app", "process": []}], services=services)
    with running_lab(request, "embedded", tmp_path, None) as lab:
        with lab.fault.partition("a") as partition:
            quorum.unlink()
            lab.fault.kill("a").restore()
            assert lab.fault.active() == partition.faults
            assert "service/a runs again, but is not healthy" in caplog.text
            quorum.touch()
        quorum.unlink()
        with pytest.raises(Unhealthy, match="service/a did not come up"), lab.fault.pause("b"):
            lab.fault.kill("a").restore()
        assert lab.fault.active() == ()


def test_a_fault_that_would_miss_a_service_is_refused_by_name(peers):
    lab = peers.lab
    lab.start("direct")
    with pytest.raises(ToolMissing, match=r"FG0795.*service direct: it sets FORGE_DIRECT_NETWORK"):
        lab.fault.partition("n1")
    assert lab.fault.active() == ()
    lab.stop("direct")
