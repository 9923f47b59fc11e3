"""`fault refuse` resets and refuses its peers' connections to a service, and affects nothing else."""

import json
import socket
import sys
from contextlib import ExitStack
from functools import partial

import pytest

from forge.api.call_watch import watch_calls
from forge.api.faults import NothingDropped
from forge.errors import ToolMissing, UsageError
from forge.plan.faults.calls import Call
from tests.forge.kit.desktop import DESKTOP_ADDRESS, desktop_address
from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.forge.labs.faults.test_host_peer import ECHO, call, connect, echo_lab, round_trip_s, ways_to
from tests.forge.ui.test_page import deployment
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

RUNTIMES = ["embedded", pytest.param("docker", marks=pytest.mark.docker)]


@pytest.fixture(scope="module", params=RUNTIMES)
def lab(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("refuse")
    with echo_lab(request, request.param, folder, ("db", "web", "other")) as lab:
        yield lab


def hold(stack, lab, caller, callee):
    """Make one service keep an idle connection to another. Return a socket that is told how that ends."""
    control = stack.enter_context(connect(tuple(lab.address(caller))))
    control.sendall(f"hold {callee}".encode())
    assert control.recv(100) == b"held"
    return control


def is_still_held(control):
    control.sendall(b"?")
    return control.recv(100) == b"?"


def dial(lab, caller, callee):
    """Return what a service gets when it opens a new connection to another."""
    with connect(tuple(lab.address(caller))) as control:
        control.sendall(f"hold {callee}".encode())
        return control.recv(100).decode()


def has_ended(connection):
    """Wait for the end of an idle connection. Behind Docker's proxy, a reset arrives as an end of file."""
    try:
        return connection.recv(1) == b""
    except ConnectionResetError:
        return True


def is_refused(address):
    try:
        with connect(address) as connection:
            return has_ended(connection)
    except ConnectionError:
        return True


def test_all_other_services_lose_their_idle_connections_and_are_refused(lab):
    with ExitStack() as stack:
        inbound = [hold(stack, lab, caller, "db") for caller in ("web", "other")]
        outbound = hold(stack, lab, "db", "web")
        own = stack.enter_context(connect(ways_to(lab, "db")[1]))
        with pytest.raises(NothingDropped, match="own connection to db"), lab.fault.refuse("db"):  # noqa: PT012
            assert [one.recv(100) for one in inbound] == [b"ConnectionResetError"] * 2
            assert dial(lab, "web", "db") == "ConnectionRefusedError"
            assert is_still_held(outbound)
            assert dial(lab, "db", "web") == "held"
            round_trip_s(own)
            assert lab.status().ok
            assert [fault.name for fault in lab.fault.active()] == ["refuse:db"]
    assert dial(lab, "web", "db") == "held"


def test_one_service_and_this_machine_are_refused_on_every_way_and_others_are_not(lab):
    ways = ways_to(lab, "db")
    with ExitStack() as stack:
        refused = hold(stack, lab, "web", "db")
        spared = hold(stack, lab, "other", "db")
        connections = [stack.enter_context(connect(way)) for way in ways]
        for connection in connections:
            round_trip_s(connection)
        with lab.fault.refuse("db", peers=["web", "host"]):
            assert refused.recv(100) == b"ConnectionResetError"
            assert all(map(has_ended, connections))
            assert [way for way in ways if not is_refused(way)] == []
            assert is_still_held(spared)
            assert dial(lab, "other", "db") == "held"
            assert lab.status().ok
            assert lab.exec("db", *ECHO, "127.0.0.1").stdout == "hello"
    for way in ways:
        call(way)


@pytest.mark.docker
@pytest.mark.parametrize("lab", ["docker"], indirect=True)
def test_a_caller_from_outside_the_containers_subnet_is_refused_only_as_this_machine(lab):
    own = ways_to(lab, "db")[1]
    dial_from_afar = partial(socket.create_connection, own, 60, (DESKTOP_ADDRESS, 0))
    with desktop_address(own[0]), dial_from_afar() as connection:
        with lab.fault.refuse("db", peers="web"):
            assert dial(lab, "web", "db") == "ConnectionRefusedError"
            round_trip_s(connection)
        with lab.fault.refuse("db", peers="host"):
            assert has_ended(connection)
            with pytest.raises(ConnectionRefusedError):
                dial_from_afar()
            assert dial(lab, "web", "db") == "held"


@pytest.mark.parametrize("peers", [(), "host"], ids=["all", "host"])
def test_only_a_fault_that_has_refused_something_gives_a_verdict(lab, peers):
    with pytest.raises(NothingDropped, match="refused no connection"), lab.fault.refuse("db", peers=peers):
        assert lab.status().ok
    with lab.fault.refuse("db", peers=peers):
        if peers:
            assert is_refused(ways_to(lab, "db")[1])
        else:
            assert dial(lab, "web", "db") == "ConnectionRefusedError"


@pytest.mark.long
def test_it_outlasts_the_restores_of_both_ends_and_ends_on_time(lab):
    with lab.fault.refuse("db", peers="web"):
        for name in ("db", "web"):
            lab.fault.kill(name).restore()
            assert dial(lab, "web", "db") == "ConnectionRefusedError"
    lab.fault.refuse("db", duration="1s")
    eventually(lambda: not lab.fault.active())
    assert dial(lab, "web", "db") == "held"


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_a_block_that_fails_says_that_the_tests_own_client_was_spared(lab, caplog):
    with connect(tuple(lab.address("db"))), pytest.raises(LookupError), lab.fault.refuse("db"):
        raise LookupError
    assert 'lab.fault.refuse("db", peers="host")' in caplog.text


@pytest.mark.long
@pytest.mark.needs("kubectl")
def test_an_embedded_refusal_stops_only_if_pods_call_its_target(request, tmp_path):
    port = free_port()
    connect_once = f"import socket; socket.create_connection(('db', {port}))"
    script = f'until python3 -ISc "{connect_once}"; do sleep 0.1; done; echo called; exec sleep 600'
    (tmp_path / "pod.yaml").write_text(json.dumps(deployment("client", script, "app:1")))
    write_lab(
        tmp_path,
        images=[{"name": "app:1", "process": []}],
        clusters=[{"name": "dev", "stacks": ["client"]}],
        stacks={"client": {"steps": [{"type": "manifest", "path": "pod.yaml"}]}},
        services=[
            {"name": name, "command": f"python3 -m http.server {port}", "job": False}
            for name in ("db", "web")
        ],
    )
    with running_lab(request, "embedded", tmp_path, None) as lab:
        lab.wait_until(lambda: "called" in lab.kubectl("dev", "logs", "deploy/client").stdout, within=60)
        with pytest.raises(ToolMissing) as refusal:
            lab.fault.refuse("db")
        assert ("pods in dev call it" in refusal.value.why, lab.fault.active()) == (True, ())
        lab.fault.refuse("db", peers="web")
        lab.fault.refuse("web")


def test_it_is_rejected_while_a_partition_would_drop_its_resets(lab):
    with lab.fault.partition("web", peers="db"):
        with pytest.raises(UsageError, match="partition:web:db would drop the resets"):
            lab.fault.refuse("db")
        with lab.fault.refuse("db", peers="other"):
            assert dial(lab, "other", "db") == "ConnectionRefusedError"


# A server that writes its port to a file, or a client that keeps one connection and names a file after each error.
PROCESS = """
import pathlib, socket, sys, time
if sys.argv[1] == "serve":
    listener = socket.create_server((sys.argv[2], int(sys.argv[3])))
    pathlib.Path("port").write_text(str(listener.getsockname()[1]))
    clients = [listener.accept() for _ in range(10**6)]
while True:
    try:
        with socket.create_connection(("127.0.0.1", int(pathlib.Path(sys.argv[2]).read_text()))) as server:
            server.recv(1)
    except (OSError, ValueError) as error:
        pathlib.Path(type(error).__name__).touch()
    time.sleep(0.05)
"""


@pytest.mark.parametrize(
    ("bind", "way", "obstacle"),
    [
        pytest.param("127.0.0.1", "fixed", "", id="a server on localhost"),
        pytest.param("", "fixed", "", id="a server on all addresses", marks=pytest.mark.long),
        pytest.param("", "published", "only the peer `host`", id="a published port"),
        pytest.param("127.0.0.1", "free", "a port that the kernel chose", id="a free port"),
    ],
)
def test_a_process_that_calls_another_at_localhost_is_refused_or_the_fault_fails(
    request, tmp_path, bind, way, obstacle
):
    port = 0 if way == "free" else free_port()
    published = free_port()
    (tmp_path / "published").write_text(str(published))
    db = {"name": "db", "command": [sys.executable, "-c", PROCESS, "serve", bind, str(port)]}
    if way == "published":
        db["ports"] = [f"127.0.0.1:{published}:{port}"]
    web = {
        "name": "web",
        "command": [sys.executable, "-c", PROCESS, "call", "published" if way == "published" else "port"],
    }
    write_lab(tmp_path, services=[db, web])
    with running_lab(request, "embedded", tmp_path, None) as lab, watch_calls(lab) as watch:
        eventually(lambda: any(one.open for one in watch.read().calls.values()))
        assert list(watch.read().calls) == [Call("web", "db", int((tmp_path / "port").read_text()))]
        if obstacle:
            with pytest.raises(ToolMissing) as failure:
                lab.fault.refuse("db", peers="web")
            assert obstacle in failure.value.why
            assert ("--peer web --peer host" in failure.value.hint) == (way == "published")
        if way != "free":
            (tmp_path / "ConnectionResetError").unlink(missing_ok=True)
            with lab.fault.refuse("db", peers=["web", "host"] if obstacle else "web"):
                eventually((tmp_path / "ConnectionResetError").exists)
                assert not any(one.open for one in watch.read().calls.values())
            eventually(lambda: any(one.open for one in watch.read().calls.values()))
