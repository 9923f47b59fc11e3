"""Pass Ctrl-C on to calls that block in worker threads.

The terminal sends Ctrl-C to every child process, which ends a `docker` command by itself. A thread that waits
on the engine's socket gets no signal, so it registers here.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

_callbacks: set[Callable[[], None]] = set()


@contextmanager
def calling(callback: Callable[[], None]) -> Iterator[None]:
    """Call *callback* if Ctrl-C is pressed during the block. It runs in a signal handler, so take no lock."""
    _callbacks.add(callback)
    try:
        yield
    finally:
        _callbacks.discard(callback)


def pass_on() -> None:
    for callback in _callbacks.copy():
        callback()
