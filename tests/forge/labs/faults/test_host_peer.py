"""Network faults with the peer `host` act on the test's own connections, and on nothing else."""

import logging
import select
import shutil
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path

import httpx
import pytest

from forge.api import unique_values
from forge.api.faults import NothingDropped
from forge.errors import UsageError
from tests.forge.kit.desktop import block_host_to_bridge
from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.kit.images import python_image
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

RUNTIMES = ["embedded", pytest.param("docker", marks=pytest.mark.docker)]
ECHO = ["python3", "-IS", "/echo_server.py"]
CALL_DB = "import socket; db = socket.create_connection(('db', 7000), 1); db.send(b'x'); db.recv(1)"
SILENCE_S = 0.3
PATIENCE_S = 60


@contextmanager
def echo_lab(request, runtime, folder, names, bind="127.0.0.1"):
    shutil.copy(Path(__file__).parents[2] / "kit" / "echo_server.py", folder)
    service = {
        "image": "echo:1",
        "network": "environment",
        "args": ECHO,
        "volumes": [{"source": "echo_server.py", "target": "/echo_server.py", "readOnly": True}],
        "ports": [f"{bind}::7000"],
        "stopGracePeriod": "1s",
        "healthCheck": {"type": "tcp", "port": 7000, "interval": "200ms", "retries": 300},
    }
    services = [{"name": name, **service} for name in names]
    write_lab(folder, images=[{"name": "echo:1", "process": []}], services=services)
    with running_lab(request, runtime, folder, lambda docker: python_image(docker, "echo:1")) as lab:
        yield lab


@pytest.fixture(scope="module", params=RUNTIMES)
def lab(request, tmp_path_factory):
    with echo_lab(request, request.param, tmp_path_factory.mktemp("host"), ("db", "web")) as lab:
        yield lab


@contextmanager
def another_address_of_this_machine():
    """Add an address that is neither loopback nor a bridge's, in the tests' own network namespace."""
    routes = subprocess.run(["ip", "route", "show", "default"], capture_output=True, check=True).stdout
    assert not routes, "this adds an address: run under tests/real/isolated"
    subprocess.run(["ip", "address", "add", "192.0.2.77/32", "dev", "lo"], check=True)
    try:
        yield "192.0.2.77"
    finally:
        subprocess.run(["ip", "address", "delete", "192.0.2.77/32", "dev", "lo"], check=True)


def ways_to(lab, name):
    """Return a service's published port, and then its own address with each of its ports."""
    own = next(row.live.address for row in lab.status().rows if row.key.name == name)
    return [tuple(lab.address(name)), *((own, port) for port in (7000, 7001, 7002))]


def connect(address):
    return socket.create_connection(address, timeout=PATIENCE_S)


def round_trip_s(connection):
    began = time.monotonic()
    connection.sendall(b"x")
    assert connection.recv(1) == b"x"
    return time.monotonic() - began


def call(address):
    with connect(address) as connection:
        return round_trip_s(connection)


def is_silent(address):
    try:
        with socket.create_connection(address, timeout=SILENCE_S) as connection:
            round_trip_s(connection)
    except TimeoutError:
        return True
    return False


@pytest.mark.parametrize(
    "direction", ["both", *(pytest.param(one, marks=pytest.mark.long) for one in ("in", "out"))]
)
def test_a_partition_cuts_open_and_new_connections_on_every_way_and_heals(lab, direction):
    ways = ways_to(lab, "db")
    with ExitStack() as stack:
        connections = [stack.enter_context(connect(way)) for way in ways]
        for connection in connections:
            round_trip_s(connection)
        with lab.fault.partition("db", peers="host", direction=direction):
            for connection in connections:
                connection.sendall(b"held")
            assert [way for way in ways if not is_silent(way)] == []
            assert select.select(connections, [], [], 0)[0] == []
            assert lab.status().ok
            call(lab.address("web"))
            assert lab.exec("web", *ECHO, "db").stdout == "hello"
            assert lab.exec("db", *ECHO, "127.0.0.1").stdout == "hello"
        assert [connection.recv(4) for connection in connections] == [b"held"] * len(ways)
    for way in ways:
        call(way)


def test_a_partition_also_stops_what_the_service_sends_by_itself(lab):
    with connect(ways_to(lab, "db")[1]) as connection:
        connection.sendall(b"tick")
        assert connection.recv(1) == b"."
        with lab.fault.partition("db", peers="host"):
            if select.select([connection], [], [], 0)[0]:
                connection.recv(65536)
            assert select.select([connection], [], [], SILENCE_S)[0] == []
        assert connection.recv(1) == b"."


def test_a_fault_that_meets_only_health_checks_and_an_idle_connection_gives_no_verdict(lab):
    with ExitStack() as stack:
        for way in ways_to(lab, "db")[:2]:
            stack.enter_context(connect(way))
        with pytest.raises(NothingDropped, match="met no traffic"), lab.fault.partition("db", peers="host"):
            assert (lab.status().ok, lab.exec("web", *ECHO, "db").stdout) == (True, "hello")


@pytest.mark.parametrize("way", [0, 1], ids=["published port", "own address"])
@pytest.mark.parametrize("is_open", [True, False], ids=["open", "new"])
@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_one_stalled_connection_is_evidence(lab, way, is_open):
    address = ways_to(lab, "db")[way]
    with connect(address) as connection:
        round_trip_s(connection)
        with lab.fault.partition("db", peers="host"):
            if is_open:
                connection.sendall(b"x")
            else:
                assert is_silent(address)
    assert not lab.fault.spans()[-1].idle


def test_traffic_that_never_meets_the_fault_is_undecided(lab):
    with lab.traffic(lambda: True, rate=20) as requests, lab.fault.partition("db", peers="host"):
        requests.wait(3)
    with pytest.raises(AssertionError, match=r"(?s)undecided.*met no traffic"):
        requests.assert_no_failures()


def test_a_partition_outlasts_a_restart_whose_health_check_passes_it(lab):
    with lab.fault.partition("db", peers="host"):
        lab.fault.kill("db").restore()
        assert [way for way in ways_to(lab, "db") if not is_silent(way)] == []
    for way in ways_to(lab, "db"):
        call(way)


def test_a_delay_slows_new_connections_and_the_open_one_to_a_published_port(lab):
    if why := lab.fault.why_no_netem():
        pytest.skip(why)
    ways = ways_to(lab, "db")
    with ExitStack() as stack:
        earlier = stack.enter_context(connect(ways[0]))
        round_trip_s(earlier)
        with lab.fault.delay("db", peers="host", by="100ms"):
            later = [stack.enter_context(connect(way)) for way in ways]
            assert min(map(round_trip_s, (earlier, *later))) >= 0.2
            assert lab.status().ok
        for connection in (earlier, *later):
            round_trip_s(connection)
        with lab.fault.partition("db", peers="host"):
            for connection in later:
                connection.sendall(b"x")
            assert select.select(later, [], [], SILENCE_S)[0] == []


@pytest.mark.long
@pytest.mark.docker
def test_a_machine_that_is_not_on_the_containers_network_is_refused(request, tmp_path):
    with echo_lab(request, "docker", tmp_path, ("db",)) as lab:
        with block_host_to_bridge(ways_to(lab, "db")[1][0]), pytest.raises(UsageError) as refusal:
            lab.fault.partition("db", peers="host")
        assert refusal.value.code == "FG0990"
        assert lab.fault.active() == ()


@pytest.mark.long
@pytest.mark.docker
def test_a_port_that_is_published_on_all_addresses_is_cut_on_each(request, tmp_path):
    with (
        another_address_of_this_machine() as address,
        echo_lab(request, "docker", tmp_path, ("db",), bind="0.0.0.0") as lab,
    ):
        ways = [(host, lab.address("db").port) for host in (address, "127.0.0.1")]
        for way in ways:
            call(way)
        with lab.fault.partition("db", peers="host"):
            assert [way for way in ways if not is_silent(way)] == []


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_a_delay_that_would_miss_an_open_connection_is_refused(lab):
    with connect(ways_to(lab, "db")[1]) as connection:
        round_trip_s(connection)
        with pytest.raises(UsageError) as refusal:
            lab.fault.delay("db", peers="host", by="100ms")
    assert refusal.value.code == "FG0992"
    assert lab.fault.active() == ()


SEND = (
    "import socket, sys; db = socket.create_connection(('127.0.0.1', sys.argv[1])); db.send(b'x'); db.recv(1)"
)


@pytest.mark.parametrize("way", ["held connection", "new connection", "another program"])
def test_a_block_fails_if_the_test_has_sent_data_past_its_fault(lab, way):
    address = tuple(lab.address("db"))
    with connect(address) as held:
        send = {
            "held connection": lambda: round_trip_s(held),
            "new connection": lambda: call(address),
            "another program": lambda: subprocess.run(
                [sys.executable, "-ISc", SEND, str(address[1])], check=True
            ),
        }[way]
        with pytest.raises(NothingDropped, match='partition\\("db", peers="host"'), lab.fault.partition("db"):
            send()
    assert lab.fault.active() == ()


def test_a_block_fails_if_a_connection_has_carried_data_and_closed_in_it(lab):
    held = connect(tuple(lab.address("db")))
    with pytest.raises(NothingDropped, match="undecided"), lab.fault.partition("db"), held:
        round_trip_s(held)


def test_a_block_passes_if_a_connection_has_only_closed_in_it(lab, caplog):
    held = connect(tuple(lab.address("db")))
    round_trip_s(held)
    with lab.fault.partition("db"):
        held.close()
    assert "not affected" not in caplog.text


def test_a_test_that_has_only_seeded_the_target_passes(lab, caplog):
    with connect(tuple(lab.address("db"))) as seeding:
        round_trip_s(seeding)
        call(lab.address("db"))
        with ExitStack() as pool, lab.fault.partition("db"):
            pool.enter_context(connect(tuple(lab.address("db"))))
            call(lab.address("web"))
            assert lab.status().ok
            assert lab.exec("db", *ECHO, "127.0.0.1").stdout == "hello"
    assert "not affected" not in caplog.text


def test_a_server_on_localhost_tells_the_test_from_another_service(request, tmp_path):
    port = free_port()
    server = {"name": "db", "command": f"python3 -m http.server {port} --bind 127.0.0.1", "job": False}
    server["healthCheck"] = {"type": "tcp", "port": port}
    poll = f"while sleep 0.1; do python3 -ISc 'import socket; socket.create_connection((\"127.0.0.1\", {port}))'; echo; done"
    write_lab(tmp_path, services=[server, {"name": "web", "command": ["sh", "-c", poll], "job": False}])
    with running_lab(request, "embedded", tmp_path, None) as lab:
        url = f"http://{lab.address('db')}/"
        with lab.fault.delay("db", by="10ms"):
            polls = len(lab.logs("web"))
            lab.wait_until(lambda: len(lab.logs("web")) > polls + 2 and lab.status().ok, within=PATIENCE_S)
        with pytest.raises(NothingDropped, match="own connection to db"), lab.fault.partition("db"):
            httpx.get(url, trust_env=False, verify=False)


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
@pytest.mark.parametrize(
    ("fault", "is_undecided"),
    [
        pytest.param({"kind": "partition"}, True, id="a partition without peers"),
        pytest.param({"kind": "delay", "by": "10ms"}, True, id="a delay without peers"),
        pytest.param(
            {"kind": "partition", "peers": "web"}, False, id="the test names the peer that it means"
        ),
    ],
)
def test_a_fault_that_spares_the_tests_own_client_gives_no_verdict_on_failures(
    lab, caplog, fault, is_undecided
):
    address = lab.address("db")
    written = []

    def write(value):
        call(address)
        written.append(value)

    def verdict():
        return (
            pytest.raises(AssertionError, match=r'undecided.*peers="host"') if is_undecided else nullcontext()
        )

    settings = dict(fault)
    with (
        caplog.at_level(logging.WARNING, "forge"),
        lab.traffic(write, inputs=unique_values(), rate=5, timeout=PATIENCE_S) as calls,
        lab.fault.inject(settings.pop("kind"), "db", **settings),
    ):
        lab.exec("web", "python3", "-IS", "-c", CALL_DB, check=False)
        calls.wait(5)
        with verdict():
            calls.assert_latency(PATIENCE_S)
    with verdict():
        calls.assert_no_failures()
    calls.assert_no_lost_writes(written)
    assert "not affected" not in caplog.text


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_a_fault_with_host_that_has_run_out_does_not_ask_for_host(lab, caplog):
    lab.address("db")
    with caplog.at_level(logging.WARNING, "forge"), lab.fault.partition("db", peers="host", duration="2s"):
        is_silent(lab.address("db"))
        lab.wait_until(lambda: not lab.fault.active(), within=PATIENCE_S)
    assert "not affected" not in caplog.text


def test_a_server_on_localhost_is_not_taken_for_another_program_during_the_fault(request, tmp_path):
    port = free_port()
    command = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", str(port)]
    write_lab(tmp_path, services=[{"name": "web", "command": command}])
    with running_lab(request, "embedded", tmp_path, None) as lab:
        address = tuple(lab.address("web"))
        lab.assert_no_crashes()
        with lab.fault.partition("web", peers="host"):
            assert is_silent(address)
            lab.assert_no_crashes()
            assert "outside the lab" not in str(lab.status())
        connect(address).close()
        lab.assert_no_crashes()


@pytest.mark.needs("redis-server")
def test_a_delay_slows_an_open_connection_to_the_exported_address_of_a_server_on_localhost(request, tmp_path):
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(free_port()), "--save", ""]
    write_lab(tmp_path, services=[{"name": "db", "command": command}])

    def ping_s(connection):
        began = time.monotonic()
        connection.sendall(b"PING\r\n")
        assert connection.recv(7) == b"+PONG\r\n"
        return time.monotonic() - began

    with running_lab(request, "embedded", tmp_path, None) as lab:
        address = tuple(lab.address("db"))
        with connect(address) as connection:
            for _ in range(2):
                ping_s(connection)
                with lab.fault.delay("db", peers="host", by="100ms"):
                    assert ping_s(connection) >= 0.2
        with lab.fault.kill("db"), pytest.raises(ConnectionRefusedError):
            connect(address)
        with connect(tuple(lab.address("db"))) as connection, lab.fault.delay("db", peers="host", by="100ms"):
            assert ping_s(connection) >= 0.2
        assert "outside the lab" not in str(lab.status())


def test_a_service_called_host_keeps_its_name(request, tmp_path, caplog):
    with echo_lab(request, "embedded", tmp_path, ("db", "host")) as lab:
        with lab.fault.partition("db"):
            pass
        assert "not affected" not in caplog.text  # the test has not called db so far
        with lab.fault.partition("db", peers="host") as injection:
            call(lab.address("db"))
        assert [fault.name for fault in injection.faults] == ["partition:db:host"]
        with pytest.raises(NothingDropped, match="--peer machine/host"), lab.fault.partition("db"):
            call(lab.address("db"))
        with lab.fault.partition("db", peers="machine/host"):
            assert is_silent(lab.address("db"))
