"""Socket tables are parsed as the kernel writes them, and looks add up to calls."""

import socket
from pathlib import Path

import pytest

from forge.plan.faults.calls import Call, CallActivity, CallLog, Sighting
from forge.plan.faults.pod_calls import ConnectionCounter
from forge.plan.network import sockets
from forge.plan.network.sockets import ESTABLISHED, LISTENING, TcpSocket

CALL = Call("web", "db", 5432)
DB = {"db": frozenset({5432})}


@pytest.mark.parametrize("listen_on", ["127.0.0.1", "::"], ids=["IPv4", "IPv4 on an IPv6 socket"])
def test_a_real_connection_is_found_with_its_ends(listen_on):
    is_ipv6 = listen_on == "::"
    if is_ipv6 and not socket.has_dualstack_ipv6():
        pytest.skip("this machine has no IPv6")
    family = socket.AF_INET6 if is_ipv6 else socket.AF_INET
    with socket.create_server((listen_on, 0), family=family, dualstack_ipv6=is_ipv6) as server:
        port = server.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)) as client, server.accept()[0] as accepted:
            table = sockets.parse_tables(Path("/proc/net", "tcp6" if is_ipv6 else "tcp").read_text())
            inode = Path(f"/proc/self/fd/{accepted.fileno()}").stat().st_ino
            assert TcpSocket("127.0.0.1", port, *client.getsockname(), ESTABLISHED, inode) in table
    assert port in sockets.listening_ports(table)


@pytest.mark.parametrize(
    ("port", "remote", "is_inbound"),
    [
        pytest.param(80, "10.0.0.3", True, id="a caller"),
        pytest.param(40000, "10.0.0.3", False, id="its own call to another"),
        pytest.param(80, "10.0.0.2", False, id="its call to its own address"),
        pytest.param(80, "127.0.0.1", False, id="its health check"),
    ],
)
def test_inbound_connections(port, remote, is_inbound):
    connection = TcpSocket("10.0.0.2", port, remote, 50000, ESTABLISHED, 2)
    found = sockets.inbound([TcpSocket("::", 80, "::", 0, LISTENING, 1), connection])
    assert found == [connection] * is_inbound


def test_a_call_outlasts_its_connections_and_its_callee():
    log = CallLog()
    first = log.add([Sighting(CALL, open_port=1), Sighting(CALL, open_port=2, new_packets=2)], DB, {})
    log.add([Sighting(CALL, new_packets=3, new_connections=1)], DB, {})
    last = log.add([], {}, {"db": "it is not running"})
    assert first.calls[CALL].open == {1, 2}
    assert last.calls == {CALL: CallActivity(frozenset(), packets=5, connections=1)}


def test_neither_a_closed_port_nor_a_call_to_itself_is_a_call():
    sightings = [Sighting(Call("web", "db", 1), new_packets=1), Sighting(Call("db", "db", 5432), open_port=1)]
    assert CallLog().add(sightings, DB, {}).calls == {}


@pytest.mark.parametrize(
    ("looks", "counts"),
    [
        pytest.param([[1], [1], [1, 2]], [1, 0, 1], id="a connection stays in the tables"),
        pytest.param([[1, 1]], [1], id="both of its ends show it"),
        pytest.param([[1], [], [1]], [1, 0, 0], id="it is missing while it closes"),
        pytest.param([[1], [], [], [1]], [1, 0, 0, 1], id="its port is used again later"),
    ],
)
def test_a_connection_between_pods_counts_once(looks, counts):
    counter = ConnectionCounter()
    seen = [counter.count([(("10.0.0.2", port), Sighting(CALL)) for port in look]) for look in looks]
    assert [sum(one.new_connections for one in look) for look in seen] == counts
