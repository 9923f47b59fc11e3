"""The supervisor daemon, which serves one environment's processes over a Unix socket.

It exits on request, after idling with no processes, or when its directory is deleted. Requests that create,
start, stop or remove a process are serialized per process name.
"""

import asyncio
import contextlib
import json
import logging
import os
import signal
import socket
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import asdict
from functools import partial
from typing import Any

from forge.embedded.process import exec_server, wire
from forge.embedded.process.faults.switch import Switch
from forge.embedded.process.guard import WAIT_S, Guarded
from forge.embedded.process.hosts import Host, Names, service_names
from forge.embedded.process.kernel import orphans
from forge.embedded.process.lifecycle.execute import MAX_OUTPUT
from forge.embedded.process.network.call_router import Role
from forge.embedded.process.network.lab_network import Network
from forge.embedded.process.network.reservation import Reservation
from forge.embedded.process.spec import ProcessSpec, ProcessStatus, to_json
from forge.embedded.process.supervisor import Supervisor, unknown_process
from forge.errors import ForgeError, NotOurs, OperationFailed

log = logging.getLogger(__name__)

_WATCH_S = 2.0
_IDLE_S = 60.0
"""Seconds without any process after which the daemon exits.

This must exceed the longest pause between two supervisor calls of one Forge command.
"""


class SupervisorDaemon:
    """The socket server around a Supervisor. The caller must hold the directory lock."""

    def __init__(self, files: wire.SupervisorPaths, scope: str) -> None:
        self._files = files
        self._switch = Switch(files.links)
        self._network = Network(self._service_names, self._switch, log=self._note)
        self._supervisor = Supervisor(files.services, scope, self._network)
        self._locks: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._shutdown = asyncio.Event()
        self._idle_s = 0.0
        self._reservation = Reservation()
        self._folder = os.open(files.folder, os.O_RDONLY | os.O_DIRECTORY)

    async def serve(self, listener: socket.socket) -> None:
        """Serve until shutdown, then stop all processes."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._shutdown.set)
        server = await asyncio.start_unix_server(self._serve_client, sock=listener, limit=wire.MAX_LINE)
        self._watch(loop)
        log.info("supervisor ready", extra={"pid": os.getpid()})
        try:
            await self._shutdown.wait()
        finally:
            server.close()
            # The directory may have been deleted and recreated for a newer daemon. Unlinking through our own
            # descriptor leaves that daemon's socket alone.
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self._files.socket.name, dir_fd=self._folder)
            await self._supervisor.close()
            self._reservation.close()
            os.close(self._folder)
            log.info("supervisor ended", extra={"pid": os.getpid()})

    def _service_names(self, _asker: Host) -> Names:
        return service_names(self._supervisor.statuses())

    def _note(self, name: str, text: str) -> None:
        self._supervisor.note(name, text)

    def _has_folder(self) -> bool:
        """Return whether the daemon's directory is still at its path, and was not deleted or replaced.

        The daemon holds the directory open, so a new one cannot reuse its inode.
        """
        try:
            return os.path.samestat(self._files.folder.stat(), os.fstat(self._folder))
        except OSError:
            return False

    def _watch(self, loop: asyncio.AbstractEventLoop) -> None:
        """Reap orphans, and shut down if the directory was deleted or the daemon has been idle too long."""
        orphans.reap()
        self._idle_s = 0.0 if self._supervisor.statuses() else self._idle_s + _WATCH_S
        if not self._has_folder() or self._idle_s > _IDLE_S:
            self._shutdown.set()
        else:
            loop.call_later(_WATCH_S, self._watch, loop)

    async def _serve_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            if wire.peer_of(writer.get_extra_info("socket"))[1] in (0, os.geteuid()):
                while line := await reader.readline():
                    self._idle_s = 0.0
                    writer.write(json.dumps(await self._respond(line, reader)).encode() + b"\n")
                    await writer.drain()
        except OSError, ValueError:  # the client disconnected, or its line is too long
            pass
        finally:
            writer.close()
            with contextlib.suppress(OSError):
                await writer.wait_closed()

    async def _respond(self, line: bytes, client: asyncio.StreamReader) -> dict[str, Any]:
        try:
            request = json.loads(line)
            if request["protocol"] != wire.PROTOCOL:
                raise _version_mismatch(request["protocol"])
            return {"ok": await self._dispatch(request, client)}
        except ForgeError as error:
            return {"error": wire.encode_error(error)}
        except ConnectionError:
            raise
        except OSError as error:
            log.exception("the machine refused a request")
            return {"error": wire.encode_error(_system_error(error))}
        except (ValueError, KeyError, TypeError) as error:
            log.exception("request not understood")
            return {"error": wire.encode_error(_bad_request(error))}

    async def _dispatch(self, request: Mapping[str, Any], client: asyncio.StreamReader) -> Any:
        match request["op"]:
            case "list":
                return [to_json(status) for status in self._supervisor.statuses()]
            case "status":
                status = self._supervisor.status(request["name"])
                return None if status is None else to_json(status)
            case "command":
                command = asdict(self._supervisor.command(request["name"], request["argv"]))
                return command | {"filtered": self._network.takes_commands(request["name"])}
            case "probe":
                ended = await self._supervisor.execute(request["name"], request["argv"], request["timeout_s"])
                if not request.get("with_output"):
                    return ended.code
                output = ended.stderr or ended.stdout
                # Output that was cut may end in a part of a secret, which masking would not recognise.
                text = output.decode(errors="replace") if len(output) < MAX_OUTPUT else ""
                return {"code": ended.code, "output": text}
            case "exec":
                return await self._exec(request, client)
            case "host_survey" | "links" | "calls" | "export" | "bindings" | "abandon":
                return self._dispatch_network(request)
            case "end":
                return self._end()
            case _:
                pass
        async with self._locks[str(request.get("name") or request["spec"]["name"])]:
            if "spec" in request and (
                loading := self._supervisor.preload(ProcessSpec.parse(request["spec"]))
            ):
                await asyncio.shield(loading)
                # `up` may have been killed while the fork server was importing. A process that started this
                # late would outlive the `down` that follows.
                if client.at_eof():
                    raise ConnectionError("the client has left")
            return await self._change(request)

    def _dispatch_network(self, request: Mapping[str, Any]) -> object:
        match request["op"]:
            case "host_survey":
                return self._switch.host_survey(request["name"], is_cut=request["is_cut"])
            case "links":
                return self._links(reload=request["reload"])
            case "abandon":
                for name in request["names"]:
                    self._network.guard.abandon(name)
                return None
            case "calls":
                return self._calls()
            case "export":
                addresses = [(address, port) for address, port in request["addresses"]]
                self._switch.host_link(request["name"]).export(addresses)
                return None
            case _:
                if request.get("offers_ports"):
                    self._network.offer_ports(request["name"])
                return self._network.bindings(request["name"])

    def _links(self, *, reload: bool) -> dict[str, object]:
        if reload:
            self._switch.reload()
        return self._switch.report()

    def _calls(self) -> dict[str, Any]:
        report = self._switch.calls()
        for name, service in report["services"].items():
            service["ports"] = (self._network.bindings(name) or {}).get("ports", ())
        return report | {"pid": os.getpid()}

    async def _exec(self, request: Mapping[str, Any], client: asyncio.StreamReader) -> int:
        status = self._supervisor.status(request["name"])
        if status is None:
            raise unknown_process(request["name"])
        adopt = partial(self._network.adopt, status.name, role=Role.COMMAND)
        return await exec_server.run(request, status.pid, adopt, client)

    async def _change(self, request: Mapping[str, Any]) -> Any:
        if self._shutdown.is_set():
            # A client that gets no response starts a new daemon and repeats the request there.
            raise ConnectionError("ending")
        supervisor = self._supervisor
        match request["op"]:
            case "create":
                return to_json(await self._create(ProcessSpec.parse(request["spec"]), request["grace_s"]))
            case "start":
                return to_json(supervisor.start(request["name"], ProcessSpec.parse(request["spec"])))
            case "reserve":
                return self._reservation.take(request["name"])
            case "expect":
                deadline = asyncio.get_running_loop().time() + WAIT_S
                services = request["services"]
                expected = {name: Guarded(**services[name], deadline=deadline) for name in services}
                return self._network.guard.expect(expected, request["declared"])
            case "start-again":
                return to_json(supervisor.start(request["name"]))
            case "stop":
                await supervisor.stop(request["name"], request["grace_s"])
                return self._network.on_stop(request["name"])
            case "remove":
                if (status := supervisor.status(request["name"])) and status.id == request["id"]:
                    await supervisor.remove(request["name"], request["grace_s"])
                return None
            case op:
                raise ValueError(f"no such operation: {op}")

    async def _create(self, spec: ProcessSpec, grace_s: float) -> ProcessStatus:
        """Create a process, replacing an existing one only if its owner label matches."""
        found = self._supervisor.status(spec.name)
        if found is not None:
            if found.labels.get("owner") != spec.labels.get("owner"):
                raise NotOurs(
                    "FG0508",
                    f"cannot create service {spec.name!r}",
                    why="a service of that name belongs to another environment",
                    hint="rename it in forge.yaml, or take the other environment down",
                    changed=False,
                )
            await self._supervisor.remove(spec.name, grace_s)
        return self._supervisor.create(spec)

    def _end(self) -> bool:
        """Begin shutting down and return True, or return False if any process remains, even stopped."""
        if self._supervisor.statuses():
            return False
        self._shutdown.set()
        return True


def _version_mismatch(theirs: object) -> OperationFailed:
    return OperationFailed(
        "FG0506",
        "the running supervisor belongs to a different Forge version",
        why=f"it speaks protocol {wire.PROTOCOL}, this command speaks {theirs}",
        hint="use the version that started the lab, or stop the supervisor with SIGTERM and run `up` again",
        changed=False,
    )


def _system_error(error: OSError) -> OperationFailed:
    return OperationFailed(
        "FG0512",
        "the supervisor hit an operating system error",
        why=str(error),
        hint="free disk space, or raise the limit named in the error",
        changed=False,
    )


def _bad_request(error: Exception) -> OperationFailed:
    return OperationFailed(
        "FG0506", "the supervisor received an invalid request", why=repr(error), changed=False
    )
