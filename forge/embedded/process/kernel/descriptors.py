"""Raise the limit on open files, since a relayed connection needs two and a process three."""

import resource

_DESCRIPTORS = 65_536
"""The open file limit to ask for, which is enough for 30,000 connections.

A higher limit slows programs that close every possible descriptor.
"""


def raise_limit() -> None:
    """Raise the soft limit on open files, within the hard limit. Child processes inherit it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _DESCRIPTORS if hard == resource.RLIM_INFINITY else min(_DESCRIPTORS, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
