"""Overload detection by memory, file descriptors and connections.

Usage is sampled a few times a second, and requests only read the result. New requests are shed so that those
in flight can finish.
"""

import errno
import os
import resource
from contextlib import suppress
from pathlib import Path

from edge.config.model import Gateway, Runtime
from edge.wire.body_memory import DEFAULT_BYTES
from praxis_frozen import Frozen

_FD_DIR = "/proc/self/fd"
_FD_RESERVE = 32  # kept free for key files, the admin server and the log
_MEMORY_PER_BODY_BYTE = 4
_ROOM_FOR_ONE_BODY = 1.5  # times its size, so that it fits beside small ones
_WANTED_DESCRIPTORS = 65_536


class ResourceUsage(Frozen):
    """Resident bytes, open file descriptors, and client connections on all listeners."""

    memory: int
    descriptors: int
    connections: int


class ResourceLimits(Frozen):
    """Overload thresholds; None means unlimited."""

    memory: int | None
    descriptors: int | None
    connections: int | None


def resource_limits(runtime: Runtime) -> ResourceLimits:
    """Return the memory, file descriptor and connection levels above which new requests get 503.

    They come from the `runtime` settings. The descriptor level is a little below the process's limit, or None
    unless `shed_on_fd_pressure` is set.
    """
    allowed = _fd_limit() if runtime.max_open_files is None else min(runtime.max_open_files, _fd_limit())
    descriptors = (
        max(1, min(int(allowed * 0.95), allowed - _FD_RESERVE)) if runtime.shed_on_fd_pressure else None
    )
    return ResourceLimits(runtime.max_memory_bytes, descriptors, runtime.max_connections)


def body_memory_limit(gateway: Gateway) -> int:
    """Return the bytes of request bodies that one worker may hold."""
    runtime = gateway.runtime
    limit = (runtime.max_buffered_bytes or DEFAULT_BYTES) // runtime.workers
    if runtime.max_buffered_bytes is None and runtime.max_memory_bytes is not None:
        limit = min(limit, runtime.max_memory_bytes // _MEMORY_PER_BODY_BYTE)
    return max(limit, int(gateway.body_limits.max_request_bytes * _ROOM_FOR_ONE_BODY))


def exceeded_limit(load: ResourceUsage, limits: ResourceLimits) -> str | None:
    """Return the first overload limit that *load* exceeds, as its metric label such as `memory`, or None."""
    if limits.memory is not None and load.memory > limits.memory:
        return "memory"
    if limits.descriptors is not None and load.descriptors > limits.descriptors:
        return "file_descriptors"
    if limits.connections is not None and load.connections > limits.connections:
        return "global_connections"
    return None


def measure(connections: int) -> ResourceUsage:
    """Read this process's memory and open file descriptors from /proc; zeros where that is unavailable.

    If /proc cannot be read for lack of descriptors, they are reported as at their limit.
    """
    try:
        pages = int(Path("/proc/self/statm").read_text().split()[1])
        descriptors = _descriptors()
    except OSError as error:
        is_out = error.errno in (errno.EMFILE, errno.ENFILE)  # reading /proc needs a descriptor too
        return ResourceUsage(0, _fd_limit() if is_out else 0, connections)
    return ResourceUsage(pages * resource.getpagesize(), descriptors, connections)


def _fd_limit() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def _descriptors() -> int:
    """Return the number of this process's open file descriptors.

    Linux 6.2+ reports it as the size of /proc/self/fd. That directory is listed only on older kernels,
    because listing 10,000 entries stalls all streams for 10 ms.
    """
    counted = os.stat(_FD_DIR).st_size  # noqa: PTH116 - called four times a second
    return counted or len(os.listdir(_FD_DIR))  # noqa: PTH208 - half the cost of iterdir


def raise_descriptor_limit() -> None:
    """Raise the soft limit of open files to 65,536, or to the hard limit if that is lower.

    A higher soft limit is kept, and a refusal by the system is ignored. A batch of 500 requests would use up
    the usual limit of 1024.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _WANTED_DESCRIPTORS if hard == resource.RLIM_INFINITY else min(hard, _WANTED_DESCRIPTORS)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with suppress(ValueError, OSError):  # macOS has a lower limit of its own
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
