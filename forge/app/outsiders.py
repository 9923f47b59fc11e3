"""Detect when a test connects to an unrelated program on localhost instead of the lab's service.

On the embedded runtime, a service can listen on a port that another program also holds on this machine's
localhost. That is fine for a Redis that the lab reaches by name. But a test of `localhost:PORT` would reach
the other program, which no fault affects. Connections are watched only once such a program is found.

The kernel does not say which process made a closed connection, so any connection to that program invalidates
the test's result. Published ports are not checked, because the user has then said where this machine reaches
the service.
"""

import re
import sys
import time
from collections.abc import Collection
from contextlib import suppress
from functools import cache, cached_property

from forge.app.faults.socket_table import Endpoint, SocketTable, read_socket_table
from forge.app.lab import LocatedLab, open_host
from forge.app.sibling_ports import sibling_ports
from forge.errors import ForgeError, Unhealthy
from forge.plan.network.listeners import Listener, OutsiderUse, is_test_misled
from forge.spec.services import Service
from forge.threads import IMPORT_LOCK

_LOCAL_PORT = re.compile(r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1\]):(\d+)")
_LOCALHOST = ("127.0.0.1", "::1", "localhost", "0.0.0.0")  # noqa: S104 - compared, not bound


def reject_held_ports(lab: LocatedLab, *, of_labs_too: bool = False) -> None:
    """Raise Unhealthy FG0942 if another program listens on localhost at a service's unpublished port.

    This applies only to the embedded runtime. The check precedes a user's command, because Forge cannot tell
    where that command connects to.

    Args:
        of_labs_too: If True, also raise if the port's holder is another embedded lab, such as a parallel
            copy.
    """
    for name, listener in OutsiderWatch(lab).held_ports():
        if of_labs_too or not listener.is_outsider_a_lab:
            what = "the command may reach another program in place of the lab"
            raise Unhealthy("FG0942", what, why=_mix_up(name, listener), hint=_advice(name, listener))


def reject_other_copies(lab: LocatedLab, request: str) -> None:
    """Raise Unhealthy FG0942 if *request* names a localhost port of another lab or a foreign container.

    *request* is a URL or a command line. An ordinary program on this machine is allowed, since it may be the
    lab's client.
    """
    state = lab.state()
    ports = sorted({int(port) for port in _LOCAL_PORT.findall(request) if int(port) < 2**16})
    if not ports:
        return
    # The containers of kind nodes carry no owner label, so in a lab with clusters an unowned container may be
    # the lab's own.
    has_nodes = any(key.traits.is_cluster for key in state.resources)
    for held in open_host(state.runtime, lab.state_dir).survey([("127.0.0.1", port) for port in ports]).ports:
        is_foreign_container = held.owner is None and held.holder.startswith("container ") and not has_nodes
        if is_foreign_container or held.owner not in (None, state.owner):
            why = f"localhost:{held.port} leads to {held.holder}, outside the lab"
            hint = "name the service, as in `--url http://web/`, or use the port that `service port` prints"
            raise Unhealthy("FG0942", "the request does not go to this lab", why=why, hint=hint)


def _mix_up(name: str, listener: Listener) -> str:
    return f"localhost:{listener.port} led to {listener.outsider}, outside the lab, and not to service {name}"


def _advice(name: str, listener: Listener) -> str:
    if listener.moved_to:
        return (
            f"{name} has moved to port {listener.moved_to}; give it a free port, "
            f"or end that program and run `praxis-forge service restart {name}`"
        )
    line = f'ports: ["127.0.0.1::{listener.port}"]'
    return (
        f"end that program; to run both, give {name} `{line}` in forge.yaml, and use the address that it gets"
    )


class OutsiderWatch:
    """Detects connections that reach an unrelated program on a service's localhost port.

    It compares the kernel's socket table from one call of `look` to the next.
    """

    def __init__(self, lab: LocatedLab) -> None:
        self._lab = lab
        self._listeners: dict[str, list[Listener]] = {}  # a killed service keeps its last ones
        self._used: set[str] = set()
        self._table: SocketTable | None = None
        self._looked_at = time.monotonic()

    def look(self) -> list[str]:
        """Return a message for each service whose localhost port may have led the test elsewhere.

        That happens if an unrelated program listens on the port and has had a client, or if this process
        has dialled another lab of the project. The connections that count are those that are open, or were
        made since the last call.
        """
        held = self.held_ports()
        siblings = sibling_ports(self._lab)
        if not held and not siblings:
            self._table = None
            return []
        since = self._looked_at
        self._looked_at = time.monotonic()
        dialled = _open_ports() | {port for port, at in _dial_times().copy().items() if at >= since}
        found = [
            f"localhost:{port} led to the lab {siblings[port]}, and not to this one (use `lab.address(NAME)`)"
            for port in sorted(siblings.keys() & dialled)
        ]
        table = read_socket_table() if held else None
        if table is None:
            self._table = None
            return found
        before = self._table or table
        new = table.new_since(before.as_known())
        closed = _local_ports([ends for ends in table.closed if frozenset(ends) in new])
        self._table = table
        for name, listener in held:
            if any(listener.address in ends for ends in table.open | table.closed):
                self._used.add(name)
            has_client = not listener.is_outsider_a_lab and listener.port in _local_ports(table.open)
            use = OutsiderUse(
                by_test=listener.port in dialled,
                by_unknown_client=has_client or listener.port in closed,
                are_parallel_copies=listener.is_outsider_a_lab and name in self._used,
            )
            if is_test_misled(use):
                found.append(f"{_mix_up(name, listener)} ({_advice(name, listener)})")
        return found

    def held_ports(self) -> list[tuple[str, Listener]]:
        """Return (service, listener) for each unpublished port on which another program listens on localhost.

        The list is empty unless the lab uses the embedded runtime and is not suspended.
        """
        state = self._lab.store.read()
        if state is None or state.runtime != "embedded" or state.suspension:
            return []
        host = open_host(state.runtime, self._lab.state_dir)
        held = []
        for key in state.resources:
            if key.kind != "service":
                continue
            listeners = host.listeners(key)
            if listeners == [] and key.name == "web" and key.name in self._services:
                # A Procfile's web server may take longer to listen than the test takes.
                port = self._services[key.name].env.get("PORT", "")
                listeners = host.expected_listeners(key, int(port)) if port.isdecimal() else []
            elif listeners:
                listeners = [*listeners, *host.displaced_listeners(key)]
            if listeners:
                self._listeners[key.name] = list(listeners)
            for listener in self._listeners.get(key.name, ()):
                if listener.outsider and not self._is_published(listener.port):
                    held.append((key.name, listener))
        return held

    def _is_published(self, port: int) -> bool:
        """Whether any service publishes this container port, such as a proxy in front of the others."""
        published: set[int] = set()
        for service in self._services.values():
            published.update(one.container for one in service.ports)
        return port in published

    @cached_property
    def _services(self) -> dict[str, Service]:
        try:
            return {service.name: service for service in self._lab.load().environment.spec.services}
        except ForgeError:
            return {}


@cache
def _dial_times() -> dict[int, float]:
    """Return when this process last connected to each port of localhost. The first call starts recording."""
    times: dict[int, float] = {}

    def record(event: str, arguments: tuple[object, ...]) -> None:
        if event == "socket.connect" and isinstance(arguments[1], tuple) and arguments[1][0] in _LOCALHOST:
            times[arguments[1][1]] = time.monotonic()

    sys.addaudithook(record)
    return times


def _open_ports() -> set[int]:
    """Return the localhost ports to which this process has an open TCP connection.

    They come from the kernel's socket table, so connections made by a C library are included.
    """
    with IMPORT_LOCK:
        import psutil

    own = psutil.Process().pid
    ports = set()
    with suppress(psutil.Error, OSError):
        for one in psutil.net_connections("tcp"):
            if one.pid == own and one.raddr and one.raddr.ip in _LOCALHOST:
                ports.add(one.raddr.port)
    return ports


def _local_ports(connections: Collection[tuple[Endpoint, Endpoint]]) -> set[int]:
    ports: set[int] = set()
    for ends in connections:
        ports.update(port for address, port in ends if address in _LOCALHOST)
    return ports
