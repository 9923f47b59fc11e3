"""Start the supervisor daemon and return once it is listening.

The daemon runs in its own session, so it outlives the terminal. Exit code 0 means that a new or existing
daemon is listening in DIR. Exit code 1 comes with the reason on stderr.
"""

import argparse
import asyncio
import contextlib
import fcntl
import gc
import io
import logging
import os
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from forge import atomic
from forge.embedded.process import predecessor, wire
from forge.embedded.process.daemon import SupervisorDaemon
from forge.embedded.process.kernel import descriptors, linux, orphans
from forge.errors import ToolMissing

_LOCK_S = 30.0
"""How many seconds a new daemon waits for the directory lock.

A daemon that is shutting down holds the lock until its processes' grace periods end.
"""

_MAX_LOG = 1024 * 1024


def main() -> int:
    # Freezing keeps the garbage collector from scanning the imported modules. It would do so at exit too,
    # which `up` and `down` wait for.
    gc.freeze()
    parser = argparse.ArgumentParser(prog="python -m forge.embedded.process", description=__doc__)
    parser.add_argument("--dir", type=Path, required=True, help="directory for the socket, records and logs")
    parser.add_argument("--scope", required=True, help="environment ID with which to label processes")
    parser.add_argument("--parent", type=int, help="do not start if this parent process has exited")
    parser.add_argument("--foreground", action="store_true", help="do not detach")
    args = parser.parse_args()
    try:
        linux.require()
    except ToolMissing as error:
        sys.exit(f"{error.what}: {error.why}")
    files = wire.SupervisorPaths(args.dir.absolute())
    _exit_if_orphaned(args.parent)
    files.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    files.folder.chmod(0o700)
    lock = _lock(files)
    if lock is None:
        return 0
    _exit_if_orphaned(args.parent)
    predecessor.end(files.folder, _LOCK_S)
    if args.foreground:
        logging.basicConfig(level=logging.INFO)
        _serve(files, args.scope, lambda: None)
        return 0
    return _detach(files, args.scope)


def _exit_if_orphaned(parent: int | None) -> None:
    """Exit if the process *parent*, which started this one, has ended.

    After a killed `up`, a daemon that starts late would outlive the `down` that follows.
    """
    if parent not in (None, os.getppid()):
        sys.exit("the command that started the supervisor has exited")


def _lock(files: wire.SupervisorPaths) -> int | None:
    """Lock the supervisor's directory and return the lock's descriptor.

    Returns None if another daemon holds the lock and is listening. Exits if the lock stays held for 30
    seconds and no daemon listens.
    """
    fd = os.open(files.lock, os.O_RDWR | os.O_CREAT, 0o600)
    until = time.monotonic() + _LOCK_S
    while True:
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return fd
        with contextlib.suppress(OSError):
            if peer := wire.connect(files, 1.0):
                peer.close()
                os.close(fd)
                return None
        if time.monotonic() > until:
            sys.exit(f"another supervisor holds {files.lock} and is not responding")
        time.sleep(0.02)


def _detach(files: wire.SupervisorPaths, scope: str) -> int:
    """Fork, and wait in the parent until the child is ready. The child keeps the lock."""
    ready, notify = os.pipe()
    if os.fork():
        os.close(notify)
        with open(ready, "rb") as pipe:  # noqa: PTH123 - a descriptor has no path
            message = pipe.read()
        if message == b"ready":
            return 0
        sys.stderr.write(message.decode("utf-8", "replace") or "the supervisor exited during start-up\n")
        return 1
    os.close(ready)
    os.setsid()
    with open(notify, "wb", buffering=0) as parent:  # noqa: PTH123 - a descriptor has no path
        try:
            _redirect(files.log)
            os.chdir("/")
            os.umask(0o022)
            _serve(files, scope, lambda: _ready(parent))
        except BaseException:
            if not parent.closed:
                parent.write(traceback.format_exc().encode())
            raise
    return 0


def _ready(parent: io.FileIO) -> None:
    parent.write(b"ready")
    parent.close()


def _redirect(file: Path) -> None:
    """Redirect stdin to /dev/null and output to the log, truncating the log if it is too large."""
    fresh = os.O_TRUNC if file.exists() and file.stat().st_size > _MAX_LOG else 0
    out = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND | fresh, 0o600)
    null = os.open(os.devnull, os.O_RDONLY)
    for fd, location in ((null, 0), (out, 1), (out, 2)):
        os.dup2(fd, location)
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s", force=True)


def _serve(files: wire.SupervisorPaths, scope: str, ready: Callable[[], None]) -> None:
    descriptors.raise_limit()
    orphans.adopt()

    async def run() -> None:
        daemon = SupervisorDaemon(files, _scope(files, scope))
        listener = wire.listen(files)
        ready()
        await daemon.serve(listener)

    asyncio.run(run())


def _scope(files: wire.SupervisorPaths, given: str) -> str:
    """Return the daemon's scope, the id that it puts in its processes' environment to find them.

    It is the value first saved in its directory (*given*, if there is none yet), plus the directory's device
    and inode. A copied directory thus gets a new scope, and its daemon cannot kill the original's processes.
    """
    if not files.scope.exists():
        atomic.write(files.scope, given.encode())
    location = files.folder.stat()
    return f"{files.scope.read_text(encoding='utf-8')}.{location.st_dev:x}-{location.st_ino:x}"


if __name__ == "__main__":
    sys.exit(main())
