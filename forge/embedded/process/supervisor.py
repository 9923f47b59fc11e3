"""Supervise named processes on the current event loop.

At start-up, processes left by an earlier supervisor are killed. Their specs are lost, so they can only be
removed or started with a new spec. The caller must lock the directory and serialize calls per name.
"""

import asyncio
import contextlib
import os
import shutil
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.embedded.process.fork_client import Fork, ForkServer, find_server
from forge.embedded.process.kernel import procfs
from forge.embedded.process.lifecycle import execute, record, spawn
from forge.embedded.process.lifecycle.supervised import ResolvedCommand, SupervisedProcess, resolve
from forge.embedded.process.network.call_router import Role
from forge.embedded.process.network.lab_network import Network
from forge.embedded.process.spec import ProcessPhase, ProcessSpec, ProcessStatus
from forge.embedded.process.surroundings import mounts
from forge.errors import OperationFailed

_UNUSED_FORK_S = 30.0


class Supervisor:
    """Starts, restarts and stops named processes, and keeps their logs.

    *folder* holds their records and logs. *scope* is the id with which they are labelled, and must be unique
    on this machine. *network* gives the processes their names, listeners and links.
    """

    def __init__(self, folder: Path, scope: str, network: Network | None = None) -> None:
        self._network = network
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._folder = folder
        self._scope = scope
        self._live: dict[str, SupervisedProcess] = {}
        self._recovered = {r.status.name: r for r in record.recover(folder, scope)}
        self._watchers: list[Callable[[ProcessStatus], None]] = []
        self._forks: dict[str, Fork] = {}

    def subscribe(self, watcher: Callable[[ProcessStatus], None]) -> Callable[[], None]:
        """Call *watcher* with every status change, in order. Returns a function that unsubscribes."""
        self._watchers.append(watcher)
        return lambda: self._watchers.remove(watcher)

    def status(self, name: str) -> ProcessStatus | None:
        if name in self._live:
            return self._live[name].status
        return self._recovered[name].status if name in self._recovered else None

    def statuses(self) -> list[ProcessStatus]:
        """List all statuses, sorted by name."""
        return [s for name in sorted({*self._live, *self._recovered}) if (s := self.status(name))]

    def log_folder(self, name: str) -> Path | None:
        """Return the log directory of the process *name*, or None if there is no such process."""
        status = self.status(name)
        return None if status is None else self._folder / status.id

    def note(self, name: str, text: str) -> None:
        """Add a line to the log of the process *name*, unless it was removed."""
        if name in self._live:
            self._live[name].note(text)

    def preload(self, spec: ProcessSpec) -> asyncio.Future[None] | None:
        """Connect to the fork server that can start *spec*, if any, for the next `create` or `start` to use.

        A fork server imports a Python program's modules once, and forks its processes. Returns a future to
        await before starting while the server is still importing, and otherwise None.
        """
        if spec.name not in self._forks and (server := _fork_server(spec)):
            # A cluster daemon carries the marker of its lab's supervisor.
            lab = os.environ.get(procfs.MARKER, self._scope).partition("/")[0]
            new = self._forks[spec.name] = Fork(lab, server)
            asyncio.get_running_loop().call_later(_UNUSED_FORK_S, self._drop_fork, spec.name, new)
        fork = self._forks.get(spec.name)
        return None if fork is None or fork.ready.done() else fork.ready

    def _drop_fork(self, name: str, fork: Fork) -> None:
        if self._forks.get(name) is fork:
            self._forks.pop(name).close()

    def _start(self, process: SupervisedProcess) -> None:
        fork = self._forks.pop(process.spec.name, None)
        try:
            process.start(fork if fork and fork.server == _fork_server(process.spec) else None)
        finally:
            if fork and not fork.pid:
                fork.close()

    def create(self, spec: ProcessSpec) -> ProcessStatus:
        """Create and start a process, cleaning up on failure.

        Raises OperationFailed if it cannot start, OSError if its files cannot be created, or ValueError if
        the name is in use.
        """
        if self.status(spec.name) is not None:
            raise ValueError(f"{spec.name} exists")
        status = ProcessStatus(
            f"{spec.name}.{os.urandom(6).hex()}",
            spec.name,
            ProcessPhase.BROKEN,
            labels=dict(spec.labels),
            address=spec.address,
            detail="it never started",
        )
        try:
            (self._folder / status.id).mkdir(mode=0o700)
            record.write(self._folder, record.ProcessRecord(status, spec.root, self._scope, procfs.boot_id()))
            return self._begin(spec, status)
        except OperationFailed, OSError:
            self._clear(status.id, spec.root)
            raise

    def start(self, name: str, spec: ProcessSpec | None = None) -> ProcessStatus:
        """Start a process that was created earlier, unless it is running, and return its status.

        *spec* is required for a process that was recovered from an earlier supervisor's records. Otherwise it
        replaces the current spec if the process is not running and both publish the same ports, except that a
        process which was stopped on request keeps its PATH. Raises OperationFailed if the process is unknown
        or cannot start.
        """
        if name in self._live:
            process = self._live[name]
            if (
                spec is not None
                and process.status.phase is not ProcessPhase.RUNNING
                and process.spec.publish == spec.publish
            ):
                if process.was_stopped_while_running and "PATH" in process.spec.env:
                    # The same program must come back, even if this caller has not activated its virtualenv.
                    spec = replace(spec, env={**spec.env, "PATH": process.spec.env["PATH"]})
                process.spec = spec
            self._start(process)
            return process.status
        recovered = self._recovered.get(name)
        if recovered is None or spec is None:
            raise unknown_process(name)
        status = self._begin(spec, recovered.status)
        del self._recovered[name]
        return status

    async def stop(self, name: str, grace_s: float) -> None:
        """Stop a process with its stop signal, then SIGKILL after *grace_s*. Its record and logs are kept."""
        if name in self._live:
            await self._live[name].stop(grace_s)
        elif name not in self._recovered:
            raise unknown_process(name)
        elif self._recovered[name].status.phase is ProcessPhase.BROKEN:
            recovered = self._recovered[name]
            stopped = replace(recovered.status, phase=ProcessPhase.STOPPED, detail="")
            self._recovered[name] = replace(recovered, status=stopped)
            record.write(self._folder, self._recovered[name])

    async def remove(self, name: str, grace_s: float) -> None:
        """Stop a process and delete its files and logs. Succeeds if the name is unknown."""
        if name in self._live:
            process = self._live[name]
            await process.stop(grace_s)
            process.close()
            self._clear(process.status.id, process.spec.root)
            del self._live[name]
        elif name in self._recovered:
            recovered = self._recovered.pop(name)
            self._clear(recovered.status.id, recovered.root)

    def command(self, name: str, argv: Sequence[str]) -> ResolvedCommand:
        """Return the argv, environment and working directory for running *argv* as the process *name*.

        Raises OperationFailed if the process is unknown, or has not been started since the supervisor
        restarted.
        """
        if name not in self._live:
            raise unknown_process(name)
        return self._live[name].command(argv)

    async def execute(self, name: str, argv: Sequence[str], timeout_s: float) -> execute.ExecResult:
        """Run a probe or hook in a process's environment and network. Raises OperationFailed."""
        adopt = None
        if self._network is not None and self._network.is_attached(name):
            adopt = partial(self._network.adopt, name, role=Role.PROBE)
        return await execute.run(name, self.command(name, argv), timeout_s, adopt)

    async def close(self) -> None:
        """Stop all processes with their own grace periods, keeping their records."""
        while self._forks:
            self._forks.popitem()[1].close()
        async with asyncio.TaskGroup() as group:
            for process in self._live.values():
                group.create_task(_end(process))

    def _begin(self, spec: ProcessSpec, status: ProcessStatus) -> ProcessStatus:
        process = SupervisedProcess(spec, status, self._folder, self._scope, self._notify, self._network)
        try:
            self._start(process)
        except OperationFailed:
            process.close()
            raise
        self._live[spec.name] = process
        return process.status

    def _notify(self, status: ProcessStatus) -> None:
        """Notify watchers on the next loop iteration, so that a failing one affects nothing else."""
        loop = asyncio.get_running_loop()
        for watcher in tuple(self._watchers):
            loop.call_soon(self._notify_one, watcher, status)

    def _notify_one(self, watcher: Callable[[ProcessStatus], None], status: ProcessStatus) -> None:
        if watcher in self._watchers:
            watcher(status)

    def _clear(self, identity: str, root: str) -> None:
        if root:
            mounts.clear(root)
            with contextlib.suppress(OSError):
                Path(root).parent.rmdir()  # only if empty
        shutil.rmtree(self._folder / identity, ignore_errors=True)


def _fork_server(spec: ProcessSpec) -> ForkServer | None:
    command = resolve(spec, spec.argv)
    program = spawn.find_program(command.argv[0], command.env, command.cwd) if command.argv else None
    return find_server(program, command.env) if program else None


async def _end(process: SupervisedProcess) -> None:
    with contextlib.suppress(OperationFailed):
        await process.stop(process.spec.grace_s)
    process.close()


def unknown_process(name: str) -> OperationFailed:
    return OperationFailed(
        "FG0510",
        f"the supervisor has no process named {name!r}",
        why="it was removed, or its configuration was lost when the supervisor exited",
        hint="run `praxis-forge up` to recreate it",
        changed=False,
    )
