"""Find where an embedded service listens.

The supervisor knows each socket that a service has bound, but sees neither `listen` nor `close`. The kernel
knows what listens now, but not for whom. The socket's inode joins the two.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from forge import atomic, borrowed_ports
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.kernel.socket_inodes import listening_addresses
from forge.embedded.process.listeners import loopback_of
from forge.host.system import host_network
from forge.plan.network.listeners import Listener


def find_listeners(supervisor: SupervisorClient, name: str) -> list[Listener] | None:
    """Return a service's listening sockets, sorted by port with IPv4 first.

    Returns None if the supervisor cannot see the service's sockets.
    """
    # The kernel is read before the supervisor is asked. In the other order, a socket that the lab binds in
    # between would be unknown to the supervisor's report, and would look like another program's.
    listening = listening_addresses()
    report = supervisor.bindings(name)
    if report is None:
        return None
    found = []
    for inode, port in report["ports"]:
        if inode in listening:
            address = (loopback_of(listening[inode]) or listening[inode][0], listening[inode][1])
            entrance = min((tuple(one) for one in report["loans"] if one[1] == port), default=address)
            found.append(_with_outsider(Listener(port, address, entrance), listening, report))
    return sorted(set(found), key=lambda listener: (listener.port, listener.address))


def expected_listeners(supervisor: SupervisorClient, name: str, port: int) -> list[Listener]:
    """Return a list with the one Listener that a service would have if it listened on *port*.

    The Listener names any program outside the lab that holds that port on localhost. The list is empty if the
    supervisor does not know the service's address or sockets.
    """
    listening = listening_addresses()
    report = supervisor.bindings(name)
    status = supervisor.status(name)
    if report is None or status is None or status.address is None:
        return []
    address = (status.address, port)
    return [_with_outsider(Listener(port, address, address), listening, report)]


def displaced_listeners(supervisor: SupervisorClient, name: str) -> list[Listener]:
    """Return a Listener for each port that a service could not bind because another program holds it.

    Development servers such as Vite then move to the next port. Each Listener has the port that the service
    wanted, and the address at which it listens instead. A service that listens nowhere gives an empty list.
    """
    listeners = find_listeners(supervisor, name)
    listening = listening_addresses()
    report = supervisor.bindings(name)
    if not listeners or report is None:
        return []
    found = []
    for port in report["refused"]:
        instead = next((one for one in listeners if one.port >= port), listeners[0])
        if instead.port != port:
            wanted = Listener(port, instead.address, instead.entrance, moved_to=instead.port)
            found.append(_with_outsider(wanted, listening, report))
    return [listener for listener in found if listener.outsider]


def last_listeners(supervisor: SupervisorClient, name: str) -> list[Listener] | None:
    """Return a service's listening sockets, or the last known ones if it has none now.

    Each call saves the current sockets beside the service's logs, so they are forgotten when the service is
    replaced. The result is None if the supervisor cannot see the sockets and none were saved.
    """
    found = find_listeners(supervisor, name)
    status = supervisor.status(name)
    if status is None:
        return found
    file = supervisor.log_folder(status.id) / "listeners.json"
    remembered = []
    with suppress(OSError, ValueError, TypeError):
        for port, address, entrance in json.loads(file.read_bytes()):
            remembered.append(Listener(port, tuple(address), tuple(entrance)))
    if remembered and not found:
        return remembered
    if found and found != remembered:
        with suppress(OSError):
            atomic.write(file, json.dumps([(one.port, one.address, one.entrance) for one in found]).encode())
    return found


def _with_outsider(
    listener: Listener, listening: Mapping[int, Address], report: Mapping[str, Any]
) -> Listener:
    """Return *listener* with `outsider` set if a program outside the lab holds its port on localhost."""
    of_lab = {*report["inodes"], *report["fronts"]}
    for inode, address in listening.items():
        loopback = loopback_of(address)
        if loopback is None or address[1] != listener.port:
            continue
        if inode in of_lab or list(address) in (*report["loans"], *report["published"]):
            continue
        misled = tuple(sorted(name for name, port in report["reached"] if port == listener.port))
        if borrowed_ports.is_borrowed(listener.port):
            return replace(listener, outsider="another embedded lab", is_outsider_a_lab=True, misled=misled)
        held = host_network.port_holder(loopback, listener.port)
        return replace(listener, outsider=held.holder if held else "another process", misled=misled)
    return listener
