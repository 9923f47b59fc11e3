"""Raise this process's limit of open files, which on macOS is only 256."""

import resource
from contextlib import suppress

_FOR_THE_REST = 128


def allow_descriptors(count: int) -> None:
    """Raise the soft limit of open files to at least *count* plus a reserve, if the hard limit allows.

    Otherwise it is raised to the hard limit. A failure is ignored.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = count + _FOR_THE_REST
    if hard != resource.RLIM_INFINITY:
        wanted = min(wanted, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        # macOS may refuse a value below the hard limit. That is ignored, because an operation that later runs
        # out of descriptors reports its own error.
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
