"""`python -m forge.embedded`: run one embedded cluster in the foreground."""

import asyncio
import contextlib
import fcntl
import gc
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import uvloop

from forge.embedded import jsonlog
from forge.embedded.process.kernel import linux
from forge.errors import ForgeError, LockHeld, OperationFailed

if TYPE_CHECKING:
    from forge.embedded.daemon import ClusterSettings, RunningCluster


def main() -> int:
    gc.disable()  # start-up objects are long-lived, and scanning them adds 10% to start-up time
    with _hide_system_cas():
        from forge.embedded import command  # imports aiohttp, so it must be inside this block
    settings = command.parse(sys.argv[1:])
    try:
        linux.require()
        _create_directory(settings.folder)
        with _lock_directory(settings), asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            jsonlog.configure(settings.folder / "log")
            runner.run(_serve(settings))
    except ForgeError as error:
        lines = (error.what, error.why, error.hint)
        print("\n".join(line for line in lines if line), file=sys.stderr)  # noqa: T201 - command-line output
        return error.exit_code
    return 0


@contextlib.contextmanager
def _hide_system_cas() -> Iterator[None]:
    """Point SSL_CERT_FILE at /dev/null for the duration of the block.

    Importing aiohttp otherwise spends 50 ms loading the system CA bundle, for HTTP clients that we never
    create.
    """
    name = "SSL_CERT_FILE"
    before = os.environ.get(name)
    os.environ[name] = os.devnull
    try:
        yield
    finally:
        os.environ.pop(name)
        if before is not None:
            os.environ[name] = before


def _create_directory(folder: Path) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    except OSError as error:
        raise OperationFailed(
            "FG0516",
            f"cannot create the cluster directory {folder}",
            why=str(error),
            hint="choose another --dir, or make it writable",
            changed=False,
        ) from None


@contextlib.contextmanager
def _lock_directory(settings: ClusterSettings) -> Iterator[None]:
    """Lock the cluster directory. Raises LockHeld if another process has it."""
    path = settings.folder / "pid"
    with path.open("a+") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            file.seek(0)
            raise LockHeld(
                "FG0514",
                f"cluster {settings.name} is already running",
                why=f"process {file.read().strip()} holds {path}",
                hint="stop it first",
                changed=False,
            ) from None
        file.truncate(0)
        file.write(f"{os.getpid()}\n")
        file.flush()
        yield
        file.truncate(0)


async def _serve(settings: ClusterSettings) -> None:
    """Run the cluster's API server, and its node if it has one, until SIGTERM or SIGINT."""
    task = asyncio.current_task()
    if task is None:
        return
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, task.cancel)
    from forge.embedded import daemon

    components: list[daemon.Component] = [_enable_gc]
    if settings.node:
        from forge.embedded.node import component

        component.check(settings)
        components.append(component.run)
    with contextlib.suppress(asyncio.CancelledError):
        await daemon.serve(settings, components)


async def _enable_gc(_running: RunningCluster) -> None:
    """Re-enable Python's garbage collector, which then ignores the objects created during start-up."""
    gc.freeze()
    gc.enable()


if __name__ == "__main__":
    sys.exit(main())
