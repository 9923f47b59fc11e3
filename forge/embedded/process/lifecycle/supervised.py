"""The lifecycle of one supervised process.

A RUNNING process that exits becomes STARTING during back-off, or COMPLETED or FAILED if its policy does not
restart it. `stop` makes it STOPPED.

As with a container, when the main process exits, its descendants are killed before it is restarted. Only
during a graceful stop may they outlive it; see group_stop.py.
"""

import asyncio
import contextlib
import os
import posixpath
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from forge import borrowed_ports
from forge.embedded.process.faults.host_link import HostLink
from forge.embedded.process.fork_client import Fork
from forge.embedded.process.kernel import orphans, procfs
from forge.embedded.process.lifecycle import record, restart, spawn
from forge.embedded.process.lifecycle.group_stop import GroupStop
from forge.embedded.process.network import machine_resolver
from forge.embedded.process.network.lab_network import Network
from forge.embedded.process.relays.relay import TcpRelay
from forge.embedded.process.relays.udp_relay import PublishedUdpPort
from forge.embedded.process.spec import (
    Conduct,
    PortForward,
    ProcessPhase,
    ProcessSpec,
    ProcessStatus,
    is_container,
)
from forge.embedded.process.surroundings import logs, mounts, nested_mounts
from forge.errors import OperationFailed
from praxis_frozen import Frozen

_READ = 64 * 1024
_LAST_READS = 32
"""The most reads with which a process's output pipe is drained after its exit.

They add up to 2 MiB, twice the largest unprivileged pipe buffer.
"""

_REOPEN_S = 1.0
_SURVIVOR_POLL_S = 0.05
_KILL_TIMEOUT_S = 10.0
"""Seconds to wait for a process to exit after SIGKILL, before reporting that the stop failed."""

NOT_STARTED = 127
"""The exit code recorded when a restart cannot start the program, like a shell's "command not found"."""


class ResolvedCommand(Frozen):
    """A command's argv, environment and working directory after mount rewriting."""

    argv: tuple[str, ...]
    env: dict[str, str]
    cwd: str


def resolve(spec: ProcessSpec, argv: Sequence[str]) -> ResolvedCommand:
    """Return the argv, environment and working directory with which *argv* runs as the process *spec*.

    Paths under the spec's mount targets are rewritten to where the mounts really are.
    """
    follow = mounts.rewriter(spec.root, [m.target for m in spec.mounts])
    env = {**spec.base, **{key: follow(value) for key, value in spec.env.items()}}
    cwd = posixpath.join(spec.root, follow(spec.cwd)) if spec.cwd else spec.root
    return ResolvedCommand(tuple(follow(word) for word in argv), env, cwd)


class SupervisedProcess:
    """One process under the supervisor, with its published ports, its log and its automatic restarts.

    `spec` may be replaced only while it is not running. *changed* receives every new status.
    """

    def __init__(
        self,
        spec: ProcessSpec,
        status: ProcessStatus,
        folder: Path,
        scope: str,
        changed: Callable[[ProcessStatus], None],
        network: Network | None = None,
    ) -> None:
        self._network = network
        self._scope = scope
        self.spec = spec
        self.status = status
        self._loop = asyncio.get_running_loop()
        self._folder = folder
        self._marker = f"{scope}/{spec.name}/{status.id}"
        self._changed = changed
        self._child: spawn.Child | None = None
        self._relays = [self._relay(p) for p in spec.publish]
        self._log = logs.LogWriter(folder / status.id, spec.log)
        self._timer: asyncio.TimerHandle | None = None
        self._reopen: asyncio.TimerHandle | None = None
        self._quick_exits = 0
        self._port_error = ""
        self._stopping = False
        self.was_stopped_while_running = False
        self._ended = asyncio.Event()
        self._ended.set()
        self._running_since = 0.0
        self._restarts_before_start = 0
        self._group_stop: GroupStop | None = None
        self._forced_end = ""

    def command(self, argv: Sequence[str]) -> ResolvedCommand:
        """Return the argv, environment and working directory with which to run *argv* as this process would.

        Paths under its mount targets are rewritten to where the mounts really are.
        """
        command = resolve(self.spec, argv)
        if self._network is not None and self._network.wants(self.spec):
            return replace(command, env=machine_resolver.with_bare_names_first(command.env))
        return command

    def start(self, fork: Fork | None = None) -> None:
        """Start the process unless it is running. Raises OperationFailed, leaving nothing running."""
        if self._child is not None:
            return
        self._cancel_timer()
        self._stopping = False
        self.was_stopped_while_running = False
        self._quick_exits = 0
        self._restarts_before_start = self.status.restarts
        if self.status.ended_runs:
            self.status = self.status.with_ended_runs([])
        self._port_error = ""
        mounts.materialise(self.spec.root, self.spec.mounts)
        if self.spec.cwd and not posixpath.isabs(self.spec.cwd):
            mounts.make_directory(self.spec.root, self.spec.cwd)
        try:
            self._open_ports()
            self._spawn(fork)
        except OperationFailed:
            self._close_ports()
            raise

    async def stop(self, grace_s: float) -> None:
        """Stop the process with its stop signal, then SIGKILL after *grace_s*.

        This waits until the process and its descendants have exited.

        A zero grace period sends only SIGKILL. A finished process keeps its phase. Raises OperationFailed if
        the process survives SIGKILL.
        """
        self._stopping = True
        self._cancel_timer()
        if self._child is None:
            if self.status.phase is ProcessPhase.STARTING:
                self._set(phase=ProcessPhase.STOPPED, detail="")
            return
        child = self._child
        self.was_stopped_while_running = True
        if grace_s > 0:
            self._ask_to_end(child, grace_s)
        self._timer = self._loop.call_later(grace_s, self._kill, child, grace_s)
        try:
            async with asyncio.timeout(grace_s + _KILL_TIMEOUT_S):
                await self._ended.wait()
                while child.kill_members() or orphans.kill(self._marker):  # noqa: ASYNC110 - non-child processes must be polled
                    await asyncio.sleep(0.005)
        except TimeoutError as error:
            why = f"process {self.status.pid} is still running {_KILL_TIMEOUT_S:g} s after SIGKILL"
            raise OperationFailed(
                "FG0511", f"cannot stop {self.spec.name!r}", why=why, changed=True
            ) from error
        finally:
            if self._group_stop is not None:
                self._group_stop.close()
                self._group_stop = None
            orphans.reap()

    def _kill(self, child: spawn.Child, grace_s: float) -> None:
        if grace_s > 0 and self.spec.labels.get("kind") == "service":  # a pod reports only its exit code
            self._forced_end = f"was killed with SIGKILL after {grace_s:g} s"
        child.kill_group()

    def _report_forced_end(self) -> str:
        """Return a message if a stop needed SIGKILL or a last-moment signal to child processes, or "".

        The message is also written to the process's log. SIGKILL is reported only for a service whose grace
        period ran out, and not for a pod.
        """
        how = self._forced_end
        self._forced_end = ""
        if not how and self._group_stop is not None and self._group_stop.made_last_call:
            how = "had child processes that Forge signalled only just before SIGKILL"
        if how:
            self.note(f"{self.spec.name} {how}")
        return how

    def note(self, text: str) -> None:
        """Add a line of the supervisor's own to the process's log."""
        self._log.write(self.status.run, logs.STDERR, f"[{text}]\n".encode(), time.time())

    def _ask_to_end(self, child: spawn.Child, grace_s: float) -> None:
        conduct = Conduct.of(self.spec.labels)
        if not conduct.signals_all or child.ticks is None:
            child.signal(conduct.stop_signal)
        elif self._group_stop is None:
            self._group_stop = GroupStop(child.pid, child.ticks, conduct.stop_signal, grace_s)

    def close(self) -> None:
        """Release files and ports. The process must not be running."""
        self._cancel_timer()
        for relay in self._relays:
            relay.close()
        if self._network is not None:
            self._network.forget(self.spec.name)
        self._log.close()

    def _spawn(self, fork: Fork | None = None) -> None:
        orphans.reap()  # a server may check whether the PID of its last run still exists
        command = self.command(self.spec.argv)
        env = {**command.env, procfs.MARKER: self._marker}
        filtered = self._network is not None and self._network.wants(self.spec)
        child = spawn.start(
            self.spec.name,
            command.argv,
            env,
            command.cwd,
            self.spec.groups,
            fork=fork,
            filtered=filtered,
            is_container=is_container(self.spec.labels),
            keeps_stdin=Conduct.of(self.spec.labels).keeps_stdin,
        )
        if self._network is not None:
            self._network.attach(self.spec, child.pid, child.listener)
        self._child = child
        self._ended.clear()
        self._running_since = time.monotonic()
        for stream, fd in ((logs.STDOUT, child.stdout), (logs.STDERR, child.stderr)):
            self._loop.add_reader(fd, self._log_output, stream, fd)
        self._loop.add_reader(child.exited, self._on_exit)
        self._set(
            phase=ProcessPhase.RUNNING,
            labels={**self.spec.labels, **self.status.labels},  # a stored status may have fewer
            pid=child.pid,
            ticks=child.ticks,
            run=self.status.run + 1,
            started_at=time.time(),
            detail=self._port_error,
            ports=tuple(a for relay in self._relays for a in relay.listening),
        )

    def _log_output(self, stream: bytes, fd: int) -> bool:
        """Log one buffer of output. Returns False at EOF or if no data is ready."""
        try:
            data = os.read(fd, _READ)
        except BlockingIOError:
            return False
        except OSError:
            data = b""
        if not data:
            self._loop.remove_reader(fd)
            return False
        self._log.write(self.status.run, stream, data, time.time())
        return True

    def _on_exit(self) -> None:
        child = self._child
        if child is None:
            return
        self._loop.remove_reader(child.exited)
        # During a stop, a wrapper such as `npm start` may exit at once while the server below it still saves
        # its data. The run ends only with its last process.
        if self._group_stop is not None and self._group_stop.has_survivors():
            self._loop.call_later(_SURVIVOR_POLL_S, self._on_exit)
            return
        # The group is killed before the child is reaped, because until then its PID cannot be reused by
        # another process.
        child.kill_group()
        code = child.collect()
        orphans.kill(self._marker)
        if self._network is not None:
            self._network.detach(self.spec.name, has_completed=code == 0 and not self._stopping)
        self._child = None
        self._ended.set()
        self._cancel_timer()
        self._close_ports()
        for stream, fd in ((logs.STDOUT, child.stdout), (logs.STDERR, child.stderr)):
            self._drain(stream, fd)
        forced_end = self._report_forced_end()
        self._log.end_run(self.status.run, time.time())
        self._apply_policy(code, time.monotonic() - self._running_since, forced_end)

    def _drain(self, stream: bytes, fd: int) -> None:
        for _ in range(_LAST_READS):
            if not self._log_output(stream, fd):
                break
        self._loop.remove_reader(fd)
        os.close(fd)

    def _apply_policy(self, code: int, ran_s: float, detail: str) -> None:
        """Record an exit and apply the restart policy."""
        over = {"pid": None, "ticks": None, "exit_code": code, "ended_at": time.time(), "detail": detail}
        limit = Conduct.of(self.spec.labels).max_restarts
        has_attempts = limit is None or self.status.restarts - self._restarts_before_start < limit
        restarts = has_attempts and restart.should_restart(self.spec.restart, code)
        if self._stopping or not restarts:
            with contextlib.suppress(OSError):  # the next start or the removal tries again
                nested_mounts.write_back(self.spec.root)
        if self._stopping:
            self._set(phase=ProcessPhase.STOPPED, **over)
        elif not restarts:
            self._set(phase=restart.final_phase(code), **over)
        else:
            self.status = self.status.with_ended_runs([*self.status.ended_runs, (time.time() - ran_s, ran_s)])
            self._quick_exits = restart.count_quick_exits(self._quick_exits, ran_s, self.spec.backoff)
            wait_s = restart.delay_s(self._quick_exits, self.spec.backoff)
            message = detail or f"exited with {code}"
            self._set(
                phase=ProcessPhase.STARTING, **{**over, "detail": f"{message}, restarting in {wait_s:g} s"}
            )
            self._timer = self._loop.call_later(wait_s, self._restart)

    def _restart(self) -> None:
        self._timer = None
        self.status = replace(self.status, restarts=self.status.restarts + 1)
        try:
            self._reopen_ports()
            if not Path(self.spec.root).is_dir():  # deleted since the last start
                mounts.materialise(self.spec.root, self.spec.mounts)
            self._spawn()
        except OperationFailed as failure:
            self._close_ports()
            self.note(failure.why)
            self._apply_policy(NOT_STARTED, 0.0, failure.why)

    def _relay(self, publish: PortForward) -> TcpRelay | PublishedUdpPort:
        link = HostLink() if self._network is None else self._network.host_link(self.spec.name)
        listen = [(address, publish.port) for address in publish.listen]
        return link.new_relay(publish.protocol, listen, publish.optional)

    def _endpoints(self, publish: PortForward) -> list[tuple[str, int]]:
        return [(self.spec.address or "127.0.0.1", publish.container)]

    def _open_ports(self) -> None:
        for relay, publish in zip(self._relays, self.spec.publish, strict=True):
            borrowed_ports.reclaim(publish.port, publish.protocol)
            try:
                relay.set_endpoints(self._endpoints(publish))
            except OSError as error:
                raise OperationFailed(
                    "FG0504",
                    f"cannot publish a port of {self.spec.name!r}",
                    why=f"{error.filename}: {error.strerror}",
                    hint="free the port, or publish another one",
                    changed=False,
                ) from error

    def _reopen_ports(self) -> None:
        """Listen on the process's published ports again before an automatic restart.

        If a port is taken, the restart goes ahead, the status shows the error, and this is retried every
        second.
        """
        self._reopen = None
        self._port_error = ""
        try:
            self._open_ports()
        except OperationFailed as failure:
            self._port_error = f"not published: {failure.why}"
            self._reopen = self._loop.call_later(_REOPEN_S, self._retry_ports)

    def _retry_ports(self) -> None:
        self._reopen_ports()
        self._set(detail=self._port_error, ports=tuple(a for relay in self._relays for a in relay.listening))

    def _close_ports(self) -> None:
        if self._reopen is not None:
            self._reopen.cancel()
            self._reopen = None
        for relay in self._relays:
            relay.set_endpoints(())
        self.status = replace(self.status, ports=())

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _set(self, **changes: Any) -> None:
        self.status = replace(self.status, **changes)
        # A full disk must not stop the process. Clients get the status from memory while the supervisor runs.
        with contextlib.suppress(OSError):
            record.write(
                self._folder, record.ProcessRecord(self.status, self.spec.root, self._scope, procfs.boot_id())
            )
        self._changed(self.status)
