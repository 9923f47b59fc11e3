"""Hold or refuse the connections that would reach an outside program in place of a service of the lab.

guard.py has the rules. This module finds out who listens, keeps the waiting calls, and logs each decision.
"""

import asyncio
import contextlib
import errno
import os
import signal
from collections.abc import Callable

from forge.embedded.process.faults.sessions import OwnedSockets
from forge.embedded.process.guard import Guard, Objection
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.kernel.socket_calls import SocketCall
from forge.embedded.process.kernel.socket_inodes import listeners_for, wildcard_listeners

_POLL_S = 0.05
_ENDING_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGALRM, signal.SIGTERM)


class OutsideConnections:
    """Applies a `Guard` to the connections of a lab's services. *log* adds a line to a service's log."""

    def __init__(self, guard: Guard, log: Callable[[str, str], None]) -> None:
        self.guard = guard
        self._log = log
        self._loop = asyncio.get_running_loop()
        self._pids: dict[str, int] = {}
        self._logged: dict[str, set[str]] = {}
        self._held_ports: dict[str, int] = {}
        self._waiting: set[asyncio.Task[None]] = set()

    def on_start(self, name: str, pid: int, *, has_filter: bool) -> None:
        self._pids[name] = pid
        self.guard.on_start(name, self._loop.time())
        if not has_filter:
            self.guard.forget(name)

    def on_exit(self, name: str, *, has_completed: bool) -> None:
        self._pids.pop(name, None)
        self._logged.pop(name, None)
        self._held_ports.pop(name, None)
        self.guard.on_exit(name, has_completed=has_completed)

    def on_stop(self, name: str) -> None:
        """Note that a service was stopped or removed."""
        taken = []
        for port in self.guard.declared_ports(name):
            inodes = listeners_for(("127.0.0.1", port))
            if inodes and not self._is_of_lab(inodes):
                taken.append(port)
        self.guard.on_stop(name, taken)

    def objection(self, caller: str, address: Address) -> Objection | None:
        """Return why a connection to the machine's localhost must not begin now, or None if it may."""
        objection = self.guard.objection(caller, address[1], self._loop.time())
        if objection is None:
            return None
        inodes = listeners_for(address)
        if not inodes:
            # The kernel would refuse it too, unless another program began to listen in between.
            return Objection(objection.service, "nothing listens there")
        if self._is_of_lab(inodes):
            return None
        self._report(caller, objection, f"localhost:{address[1]}")
        if objection.may_wait:
            self._held_ports[caller] = address[1]
        return objection

    def is_intercepted(self, caller: str, service: str, address: Address) -> bool:
        """Whether an outside program on 0.0.0.0 would take a connection to a service's own address."""
        inodes = wildcard_listeners(address) if self.guard.guards(service) else ()
        if not inodes or self._is_of_lab(set(inodes)):
            return False
        objection = Objection(service, f"{service} does not listen there, but another program does")
        self._report(caller, objection, f"port {address[1]} of {service}")
        return True

    def waits_for(self, caller: str) -> str:
        """Return the store for which a service's connections have had to wait, if they still must."""
        if caller not in self._held_ports:
            return ""
        objection = self.guard.objection(caller, self._held_ports[caller], self._loop.time())
        return objection.service if objection and objection.may_wait else ""

    def hold(self, caller: str, call: SocketCall, port: int, store: str, route: Callable[[], None]) -> None:
        """Keep a `connect` waiting for a store, and then have *route* answer it afresh."""
        try:
            descriptor = call.own_listener()
        except OSError:
            call.finish(errno.ECONNREFUSED)
            return
        task = self._loop.create_task(self._wait(caller, call, port, store, route))
        task.add_done_callback(lambda _: os.close(descriptor))
        self._waiting.add(task)
        task.add_done_callback(self._waiting.discard)

    async def _wait(
        self, caller: str, call: SocketCall, port: int, store: str, route: Callable[[], None]
    ) -> None:
        with contextlib.suppress(OSError):  # its process has exited
            # No signal interrupts a call that the supervisor holds.
            while not call.is_interrupted(_ENDING_SIGNALS):
                await asyncio.sleep(_POLL_S)
                if self.guard.is_gone(store):
                    stopped = Objection(store, f"the store {store} was stopped", is_stopped=True)
                    self._report(caller, stopped, f"localhost:{port}")
                    break
                objection = self.guard.objection(caller, port, self._loop.time())
                if objection is None or not objection.may_wait or objection.service != store:
                    route()
                    return
            call.finish(errno.ECONNREFUSED)

    def _is_of_lab(self, inodes: set[int]) -> bool:
        return OwnedSockets([os.getpid(), *self._pids.values()]).has_any(inodes)

    def _report(self, caller: str, objection: Objection, destination: str) -> None:
        line = objection.log_line(destination)
        logged = self._logged.setdefault(caller, set())
        if line not in logged:
            logged.add(line)
            self._log(caller, line)
