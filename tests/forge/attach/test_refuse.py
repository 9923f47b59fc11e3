"""`fault refuse` and the watch of calls in a real Compose project, whose containers change addresses."""

import subprocess
import sys

import pytest

from forge.api import open_lab
from forge.api.call_watch import watch_calls
from forge.errors import OperationFailed
from forge.host.engine.kernel import run_as_admin
from forge.host.links import nft_image
from forge.plan.faults.calls import Call
from tests.forge.attach.test_compose_project import GET, Project
from tests.forge.kit.compose import BOX, box_image, compose_environ, write_files
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually

pytestmark = pytest.mark.docker

# The worker keeps one idle connection, to the sidecar's port. It exits when that ends or is refused.
COMPOSE = f"""
x-box: &box
  image: {BOX}
  init: true
  stop_signal: SIGKILL
  command: [httpd, -f, -h, /etc]
services:
  first: *box
  db:
    <<: *box
    user: "1234"
    depends_on: [first]
  sidecar:
    <<: *box
    command: [nc, -ll, -p, "81", -e, cat]
    network_mode: service:db
  worker:
    <<: *box
    restart: always
    command: [sh, -c, 'sleep 1; nc db 81 -e cat; exit 1']
    depends_on: [sidecar]
  web:
    <<: *box
    depends_on: [worker]
"""


@pytest.fixture(scope="module")
def project(docker, tmp_path_factory):
    home = tmp_path_factory.mktemp("refuse")
    box_image(docker)
    env = {"XDG_STATE_HOME": str(home / "xdg"), **docker.environ(), **compose_environ(home / "client")}
    project = Project(home / new_name(), env, 240)
    write_files(project.folder, {"compose.yaml": COMPOSE})
    try:
        project.compose("up", "-d", "--wait")
        project("attach")
        yield project
    finally:
        project("detach", check=None)
        project.compose("down", "-v", "-t0")


@pytest.fixture
def lab(project, monkeypatch):
    project.compose("start", "first")
    eventually(lambda: is_worker_connected(project))
    for name, value in project.env.items():
        monkeypatch.setenv(name, value)
    with open_lab(project.folder) as lab:
        yield lab


def is_worker_connected(project):
    return ":0051 " in project.shell("db-1", "grep -h ' 01 ' /proc/net/tcp /proc/net/tcp6 || true")


def restarts(project):
    return project.inspect("worker-1")["RestartCount"]


@pytest.mark.parametrize("peers", [["--peer=worker"], pytest.param([], marks=pytest.mark.long)])
def test_a_caller_that_its_policy_restarts_at_another_address_stays_refused(project, lab, peers):
    before = restarts(project)
    (address,) = project.addresses("worker-1")
    project.compose("stop", "first")  # which frees a lower address
    project("fault", "refuse", "db", *peers)
    eventually(lambda: restarts(project) >= before + 2)
    eventually(lambda: project.addresses("worker-1") not in ([address], [""]))
    assert not is_worker_connected(project)
    assert project.reaches("web-1", "db-1") == {bool(peers)}
    assert project.lapses() == [None]
    lab.fault.restore()
    eventually(lambda: is_worker_connected(project))
    project.compose("stop", "worker")
    project.compose("start", "first")
    project.compose("start", "worker")


@pytest.mark.long
def test_a_peer_that_is_down_when_the_fault_begins_is_refused_once_it_is_back(project, lab):
    project.compose("stop", "worker")
    before = restarts(project)
    project("fault", "refuse", "db", "--peer=worker")
    project.compose("start", "worker")
    eventually(lambda: restarts(project) not in (0, before))
    assert project.lapses() == [None]
    lab.fault.restore()


def test_a_partition_holds_both_ways_when_a_client_restarts_at_another_address(project, lab):
    def received_datagrams():
        counts = project.shell("db-1", "grep Udp: /proc/net/snmp").splitlines()[1].split()
        return int(counts[2])  # those for a closed port

    def send_datagram():
        (address,) = project.addresses("db-1")
        project.shell("worker-1", f"timeout 1 nslookup name {address} || true")

    (address,) = project.addresses("worker-1")
    project.compose("stop", "first")  # which frees a lower address
    project("fault", "partition", "db")
    project.compose("restart", "--no-deps", "worker")
    assert project.addresses("worker-1") != [address]
    before = received_datagrams()
    send_datagram()
    assert (received_datagrams(), project.reaches("worker-1", "db-1")) == (before, {False})
    assert project.lapses() == [None]
    lab.fault.restore()
    send_datagram()
    assert received_datagrams() > before
    project.compose("stop", "worker")
    # The partition hid the end of the worker's first connection, so the sidecar still keeps it open.
    project.compose("restart", "--no-deps", "sidecar")
    project.compose("start", "first")
    project.compose("start", "worker")


def test_a_restart_of_the_target_is_a_lapse(project, lab):
    project("fault", "refuse", "web")
    assert project.reaches("db-1", "web-1") == {False}
    project.compose("restart", "--no-deps", "web")
    assert project.lapses() == ["service/web was started again outside Forge"]
    lab.fault.restore()


@pytest.mark.long
def test_a_connection_that_cannot_be_reset_fails_the_fault_and_leaves_no_rule(project, lab):
    with lab.fault.pause("web"):
        project.compose("exec", "-d", "first", "sh", "-c", f"{GET.replace(' 1 ', ' 60 ')} web/passwd")
        eventually(lambda: ":0050 01 " in project.shell("first-1", "cat /proc/net/tcp"))
        with pytest.raises(OperationFailed) as failure:
            lab.fault.refuse("web")
        assert "the server does not accept them" in failure.value.why
        assert [fault.name for fault in lab.fault.active()] == ["service/web"]
    assert project.reaches("first-1", "web-1") == {True}


def test_a_watch_follows_a_caller_and_a_callee_to_their_new_addresses(project, lab):
    call = Call("worker", "db", 81)
    with watch_calls(lab) as watch:
        first = watch.read()
        assert (len(first.calls[call].open), first.listening["db"]) == (1, {80, 81})
        assert list(first.unobserved) == ["sidecar"]
        project.compose("stop", "worker", "web")
        project.compose("start", "web")  # which takes the worker's address
        project.compose("up", "-d", "--no-deps", "worker")
        eventually(lambda: list(watch.read().unobserved) == ["sidecar"])
        eventually(lambda: watch.read().calls[call].open - first.calls[call].open)
        assert project.reaches("worker-1", "web-1") == {True}
        assert set(watch.read().calls) == {call, Call("worker", "web", 80)}


WATCH = """
import sys
from forge.api import open_lab
from forge.api.call_watch import watch_calls
with open_lab(sys.argv[1]) as lab, watch_calls(lab):
    print("watching", flush=True)
    input()
"""


@pytest.mark.usefixtures("lab")
def test_a_killed_watch_leaves_no_helper_and_no_counter(project, docker):
    networks = {
        f"container:{project.inspect(f'{name}-1')['Id']}" for name in ("first", "db", "worker", "web")
    }

    def helpers():
        return [
            one for one in docker.containers(("ancestor", nft_image.IMAGE)) if one.network_mode in networks
        ]

    def tables():
        return run_as_admin(
            docker, nft_image.IMAGE, f"container:{project.inspect('db-1')['Id']}", "nft list tables"
        )

    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", WATCH, project.folder], **pipes) as forge:
        assert forge.stdout.readline() == b"watching\n"
        assert len(helpers()) == 4
        assert "forge_watch" in tables()
        forge.kill()
    eventually(lambda: not helpers())
    assert "forge_watch" not in tables()
