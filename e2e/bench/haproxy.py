"""Run HAProxy on this machine, balancing by least connections, to compare the grid with."""

import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager

from e2e.lab.grid_lab import LabUnavailable

_DEFAULTS = """\
global
    maxconn 4000
    nbthread 1
defaults
    mode http
    balance leastconn
    option http-no-delay
    option httpchk GET /health
    option redispatch 1
    default-server check inter 2s
    timeout connect 3s
    timeout client 200s
    timeout server 200s
"""


def find() -> str | None:
    return shutil.which("haproxy", path=os.pathsep.join([*os.get_exec_path(), "/usr/sbin"]))


@contextmanager
def running(pools: Mapping[str, Sequence[str]]) -> Iterator[tuple[subprocess.Popen[bytes], dict[str, str]]]:
    """Run HAProxy with a port for each pool, and yield the process and each pool's URL.

    *pools* maps a name to the HOST:PORT addresses of its servers. Raises LabUnavailable.
    """
    with tempfile.NamedTemporaryFile("w") as config, tempfile.TemporaryFile("w+") as log:
        with ExitStack() as stack:  # only HAProxy keeps the listeners, so that killing it closes them
            listeners = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for name in pools}
            config.write(_DEFAULTS)
            for name, addresses in pools.items():
                config.write(f"listen {name}\n    bind fd@{listeners[name].fileno()}\n")
                config.writelines(f"    server s{n} {address}\n" for n, address in enumerate(addresses))
            config.flush()
            urls = {name: f"http://127.0.0.1:{each.getsockname()[1]}" for name, each in listeners.items()}
            argv, fds = (
                [find() or "haproxy", "-db", "-f", config.name],
                [s.fileno() for s in listeners.values()],
            )
            process = subprocess.Popen(argv, pass_fds=fds, stdout=log, stderr=log)
        try:
            yield process, urls
        finally:
            process.kill()
            process.wait()
        if process.returncode > 0:
            log.seek(0)
            raise LabUnavailable(f"haproxy exited with {process.returncode}: {log.read()[-500:]}")
