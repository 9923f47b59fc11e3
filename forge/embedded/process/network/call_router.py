"""Decide where each socket call that the seccomp filter intercepts leads, and carry it out."""

import asyncio
import errno
import os
import select
import socket
from collections.abc import Callable, Mapping
from dataclasses import replace
from enum import Enum, auto
from functools import partial

from forge.embedded.process.faults.host_link import HostLink
from forge.embedded.process.faults.switch import Switch
from forge.embedded.process.hosts import Host
from forge.embedded.process.kernel import sockaddr
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.kernel.socket_calls import SocketCall
from forge.embedded.process.listeners import Target, loopback_of
from forge.embedded.process.network import machine_resolver
from forge.embedded.process.network.localhost import Localhost
from forge.embedded.process.network.outside import OutsideConnections
from forge.embedded.process.network.pod_calls import PodCalls
from forge.embedded.process.network.udp_nat import UdpNat
from forge.embedded.process.relays.peer_relay import begin_connect, in_family
from forge.probes.exemption import mark_as_lab
from praxis_frozen import Frozen

_TCP_CLOSE = 7


class Role(Enum):
    """The role of a process whose socket calls are intercepted: program, user's command or probe."""

    PROGRAM = auto()
    COMMAND = auto()
    PROBE = auto()


class _Caller(Frozen):
    process: str
    host: Host
    role: Role


class CallRouter:
    """Routes the binds, connections and datagrams of the processes of one `Network`.

    Args:
        hosts: The host of each process, by name. The `Network` keeps it up to date.
        is_published: Whether a running process publishes a port at an address.

    Attributes:
        reached: By process, the ports of the machine's own localhost that it has connected to.
        with_unseen_sockets: The processes with a socket that the kernel hides.
    """

    def __init__(
        self,
        *,
        hosts: Mapping[str, Host],
        is_published: Callable[[Address], bool],
        host_link: Callable[[str], HostLink],
        localhost: Localhost,
        nat: UdpNat,
        outside: OutsideConnections,
        switch: Switch | None,
        pod_calls: PodCalls | None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._hosts = hosts
        self._is_published = is_published
        self._host_link = host_link
        self._localhost = localhost
        self._nat = nat
        self._outside = outside
        self._switch = switch
        self._pod_calls = pod_calls
        self.reached: dict[str, set[int]] = {}
        self.with_unseen_sockets: set[str] = set()

    def serve(self, name: str, listener: int, role: Role) -> None:
        """Answer the calls on a seccomp *listener*, and close it once its last process has exited."""
        self._loop.add_reader(listener, self._on_ready, _Caller(name, self._hosts[name], role), listener)

    def _on_ready(self, caller: _Caller, listener: int) -> None:
        events = _events(listener)
        # The listener also becomes ready when its last process exits. Reading a call when none is waiting
        # would block the whole supervisor.
        if not events & select.POLLIN:
            if events & select.POLLHUP:
                self._loop.remove_reader(listener)
                os.close(listener)
            return
        try:
            call = SocketCall(listener)
        except OSError:  # its thread was interrupted
            return
        self._handle(caller, call)

    def _handle(self, caller: _Caller, call: SocketCall) -> None:
        is_answered = False
        try:
            is_answered = self._answer(caller, call)
        except OSError as error:
            self._note_failure(caller, call, error)
        finally:
            if not is_answered:
                call.proceed()

    def _note_failure(self, caller: _Caller, call: SocketCall, error: OSError) -> None:
        """Record that a process's traffic may bypass links and faults, because handling a call failed.

        That applies if the kernel denied access or the supervisor ran out of resources. Other errors mean
        that the call is invalid or its thread is gone, and are ignored.
        """
        if call.name == "bind" and isinstance(error, PermissionError):
            self.with_unseen_sockets.add(caller.process)
            self._outside.guard.forget(caller.process)
        if call.name not in ("connect", "sendto", "sendmsg", "sendmmsg"):
            return
        if isinstance(error, PermissionError):
            self._note_unseen(caller, "the kernel does not let the supervisor inspect one of its processes")
        elif error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EADDRINUSE):
            self._note_unseen(caller, f"the supervisor could not relay it: {error.strerror}")

    def _note_unseen(self, caller: _Caller, why: str) -> None:
        if self._switch is not None:
            self._switch.note_unseen(caller.process, why, is_command=caller.role is not Role.PROGRAM)

    def _answer(self, caller: _Caller, call: SocketCall) -> bool:
        """Handle an intercepted call. Returns False to leave it to the kernel."""
        match call.name:
            case "recvfrom" | "recvmsg":
                return self._nat.receive(call)
            case "sendto" | "sendmsg" | "sendmmsg":
                return self._send(caller, call)
            case "connect":
                return self._connect(caller, call)
            case "bind":
                return self._bind(caller, call)
            case "uname":
                call.finish_uname(caller.host.hostname)
                return True
            case _:
                return False

    def _bind(self, caller: _Caller, call: SocketCall) -> bool:
        wanted = call.address()
        if wanted is None:
            return False
        with call.socket() as own:
            self._host_link(caller.process).before_bind(own, wanted[1])
            if loopback_of(wanted) is None:
                if wanted[1]:
                    self._localhost.note_socket(caller.process, own, wanted[1])
                    self._note_bind(caller, own, wanted[1], has_succeeded=True)
                return False
            bind = self._localhost.bind if wanted[1] else self._localhost.bind_to_free_port
            code = bind(caller.process, own, wanted)
            self._note_bind(caller, own, wanted[1], has_succeeded=code == 0)
        call.finish(code)
        return True

    def _note_bind(self, caller: _Caller, own: socket.socket, port: int, *, has_succeeded: bool) -> None:
        # Clients bind port 0 too, so that does not show that a store is about to listen.
        if port and own.type == socket.SOCK_STREAM and caller.role is Role.PROGRAM:
            self._outside.guard.on_bind(caller.process, port, has_succeeded=has_succeeded)

    def _connect(self, caller: _Caller, call: SocketCall) -> bool:
        wanted = call.address()
        if wanted is None:
            # nscd and systemd-resolved would look up names without the lab's name server. If their sockets
            # seem absent, the C library sends DNS queries itself.
            if call.path() not in machine_resolver.DAEMON_SOCKETS or not machine_resolver.asks_dns():
                return False
            call.finish(errno.ENOENT)
            return True
        with call.socket() as own:
            if own.type != socket.SOCK_DGRAM and not _is_unconnected_stream(own):
                return False
            target = self._target(caller, own, wanted)
            if own.type == socket.SOCK_STREAM:
                if target is not None and self._keep_inside(caller, call, target):
                    return True
                self._host_link(caller.process).before_connect(own)
                if loopback_of(wanted) or wanted[0].startswith("127."):
                    mark_as_lab(own)
            code = self._begin_connect(caller, own, wanted, target)
            if code is None:
                return False
            # A blocking `connect` must not return before the handshake is over. Left to the kernel, the call
            # only waits for the connection that has already begun.
            if code == errno.EINPROGRESS and os.get_blocking(own.fileno()):
                return False
        call.finish(code)
        return True

    def _keep_inside(self, caller: _Caller, call: SocketCall, target: Target) -> bool:
        """Hold or refuse a `connect` that must not reach an outside program. Returns False for any other."""
        port = target.address[1]
        loopback = loopback_of(target.address)
        if loopback is None:
            for service, host in self._hosts.items():
                is_unbound = host.address == target.address[0] and not self._localhost.has_bound(
                    service, port
                )
                if is_unbound and self._outside.is_intercepted(caller.process, service, target.address):
                    call.finish(errno.ECONNREFUSED)
                    return True
            return False
        if target.localhost_of or self._is_published((loopback, port)):
            return False
        objection = self._outside.objection(caller.process, (loopback, port))
        if objection is None:
            return False
        if objection.may_wait:
            self._outside.hold(
                caller.process, call, port, objection.service, partial(self._handle, caller, call)
            )
        else:
            call.finish(errno.ECONNREFUSED)
        return True

    def _begin_connect(
        self, caller: _Caller, own: socket.socket, wanted: Address, target: Target | None
    ) -> int | None:
        """Begin a connection and return its error number, or None to leave it to the kernel unchanged."""
        if target is None:
            return errno.ECONNREFUSED
        if target.localhost_of is None and loopback_of(wanted) and own.type == socket.SOCK_STREAM:
            return self._connect_to_machine(caller, own, wanted)
        if self._pod_calls is not None and own.type == socket.SOCK_STREAM and wanted[0].startswith("127."):
            self._pod_calls.note(caller.process, wanted[0])
        code = None
        if self._switch is not None:
            code = self._switch.connect(caller.process, own, target, partial(self._note_unseen, caller))
        if target.address == wanted:
            return code
        if code is None:
            code = begin_connect(own, target.address)
        if code == 0 and own.type == socket.SOCK_DGRAM:
            self._nat.note_redirect(own, wanted, sockaddr.plain(own.getpeername()))
        return code

    def _connect_to_machine(self, caller: _Caller, own: socket.socket, wanted: Address) -> int:
        """Begin a connection to the machine's own localhost, and return the error number.

        Unless it is refused, which happens at once, the port is recorded as reached by the caller.
        """
        code = begin_connect(own, wanted)
        if code in (0, errno.EINPROGRESS) and not _is_unconnected_stream(own):
            self.reached.setdefault(caller.process, set()).add(wanted[1])
            if self._switch is not None:
                self._switch.note_bypass(caller.process, wanted[1])
        return code

    def _send(self, caller: _Caller, call: SocketCall) -> bool:
        messages = call.messages()
        if not any(message.to for message in messages):
            return False
        first = messages[0]
        with call.socket() as own:
            if own.type != socket.SOCK_DGRAM:
                return False
            to = first.to and self._redirect(caller, own, first.to)
            messages[0] = replace(first, to=to)
            if self._switch is not None and self._switch.send(caller.process, call, messages):
                return True
            data = call.payload(first) if to != first.to else None
            if to is None or data is None:
                return False
            call.finish_first(own.sendto(data, socket.MSG_DONTWAIT, in_family(own, to)))
        return True

    def _redirect(self, caller: _Caller, own: socket.socket, wanted: Address) -> Address:
        target = self._target(caller, own, wanted) or Target(wanted)
        if target.address != wanted:
            self._nat.note_redirect(own, wanted, target.address)
        return target.address

    def _target(self, caller: _Caller, own: socket.socket, wanted: Address) -> Target | None:
        """Return where a connection or a datagram really goes, or None if a connection is refused."""
        is_udp = own.type == socket.SOCK_DGRAM
        name_server = self._nat.name_server(caller.host, own, wanted) if is_udp else None
        if name_server is not None:
            return Target(name_server)
        if loopback_of(wanted) is None:
            return Target(self._nat.way_out(caller.host, own, wanted) if is_udp else wanted)
        target = self._localhost.target(caller.host, own, wanted, is_probe=caller.role is Role.PROBE)
        return Target(wanted) if target is None and is_udp else target


def _events(listener: int) -> int:
    poll = select.poll()
    poll.register(listener, select.POLLIN)
    return next((events for _, events in poll.poll(0)), 0)


def _is_unconnected_stream(own: socket.socket) -> bool:
    if own.type != socket.SOCK_STREAM:
        return False
    return own.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] == _TCP_CLOSE
