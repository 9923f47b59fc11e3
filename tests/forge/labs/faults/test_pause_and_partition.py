"""`fault pause` and `fault partition` on the two-clusters lab, where door calls west and west calls east."""

import secrets
import socket
import urllib.request

import pytest

from tests.forge.kit.praxis_forge import Forge, processes_with
from tests.forge.kit.two_clusters import copied, replaced
from tests.kind.fixtures import left_over, use_test_node
from tests.kit.eventually import eventually
from tests.kit.images import python_image

pytestmark = pytest.mark.slow

WHOLE = "door > west > east"
BASE = "praxis.test/echo-base:dev"
EAST_ECHO = "east/echo/deployment/echo"
RUNTIMES = [
    pytest.param("embedded", marks=pytest.mark.long),
    pytest.param("docker", marks=[pytest.mark.kind, pytest.mark.long]),
]


@pytest.fixture(scope="module", params=RUNTIMES)
def lab(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("faults")
    port = copied(folder, f"two-{secrets.token_hex(4)}")
    replaced(folder / "app/echo.py", "timeout=4", "timeout=300")
    env = {"FORGE_RUNTIME": request.param, "XDG_STATE_HOME": str(tmp_path_factory.mktemp("xdg"))}
    docker = request.getfixturevalue("docker") if request.param == "docker" else None
    if docker:
        python_image(docker, BASE)
        use_test_node(folder / "forge.yaml")
        env |= {**request.getfixturevalue("kind").env, "ECHO_BASE": BASE}
    before = docker and left_over(docker)
    forge = Forge(folder, env, timeout_s=500)
    try:
        forge("up")
        yield forge, port
        forge("fault", "pause", "door", EAST_ECHO)
        forge("fault", "partition", "west")
    finally:
        forge("down")
    assert (docker and left_over(docker)) == before
    assert processes_with(str(folder)) == {}


def ask(port, path="/"):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=10) as response:
            return response.read().decode().strip()
    except OSError:
        return None


@pytest.mark.parametrize(
    ("how", "target", "shown", "undo"),
    [
        ("pause", "door", "service/door: paused", ("fault", "restore", "door")),
        ("pause", EAST_ECHO, f"{EAST_ECHO}: paused", ("up",)),
        ("partition", "east", "cluster/east: partitioned", ("fault", "restore", "east")),
        ("partition", "west", "cluster/west: partitioned", ("up",)),
    ],
    ids=["service", "workload", "far-cluster", "near-cluster"],
)
def test_a_request_hangs_and_completes_after_the_restore(lab, how, target, shown, undo):
    forge, port = lab
    assert eventually(lambda: ask(port)) == WHOLE
    forge("evidence", "mark")
    forge("fault", how, target)
    forge("fault", how, target)
    with socket.create_connection(("127.0.0.1", port), 1) as client:
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert f"{shown} by `fault {how}`" in forge("status", check=None).stdout
        with pytest.raises(TimeoutError):
            client.recv(1)
        assert "FG0783" in forge("fault", "stop", target, check=2).stderr
        forge(*undo)
        client.settimeout(120)
        with client.makefile() as response:
            assert response.read().strip().endswith(WHOLE)
    assert forge.data("fault", "list")["faults"] == []
    assert forge.data("evidence", "diff")["differences"] == []
    assert forge.data("plan")["changes"] == []


def assert_refused_by_name(forge, how, supported, unsupported):
    error = forge("fault", how, supported, unsupported, check=2).stderr
    assert "FG0783" in error
    assert f"cannot inject `fault {how}` " in error
    assert unsupported in error
    assert forge.data("fault", "list")["faults"] == []


def test_pausing_a_cluster_is_refused_by_name(lab):
    forge, _ = lab
    assert_refused_by_name(forge, "pause", "door", "east")


def test_a_workload_is_cut_off_on_kind_and_refused_on_embedded(lab):
    forge, port = lab
    if forge.env["FORGE_RUNTIME"] == "embedded":
        assert_refused_by_name(forge, "partition", "west", EAST_ECHO)
        return
    forge("fault", "partition", EAST_ECHO)
    try:
        assert ask(port) is None
    finally:
        forge("fault", "restore", "--all")
    eventually(lambda: ask(port) == WHOLE)


def test_a_paused_service_can_be_stopped(lab):
    forge, port = lab
    forge("fault", "pause", "door")
    forge("service", "stop", "door")
    (door,) = (row for row in forge.data("status", check=None)["resources"] if row["name"] == "door")
    assert not door["live"]["pid"]
    assert "FG0781" in forge("fault", "pause", "door", check=2).stderr
    forge("up")
    assert ask(port) == WHOLE
