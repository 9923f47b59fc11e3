"""Write to stdout and stderr despite a closed pipe or a full disk.

Failing to write progress never stops a run. A truncated result is an error, because a script could mistake it
for the whole, unless the reader closed the pipe itself.
"""

import os
import select
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import TextIO

from forge.errors import ForgeError, OperationFailed
from forge.render.problems import error_text

_BLOCK = 16 * 1024


def write_result(stream: TextIO, text: str) -> bool:
    """Write a result line; return False on a closed pipe. Raises FG0418 on other write errors."""
    try:
        print(text, file=stream, flush=True)
    except BrokenPipeError:
        _silence(stream)
        return False
    except OSError as error:
        _silence(stream)
        raise _write_error(error) from error
    return True


def in_blocks(lines: Iterable[str]) -> Iterator[str]:
    """Join lines into blocks of about 16 KiB, because a write for each line would be slow.

    The first line is yielded at once. Use it only for lines that are already available.
    """
    block: list[str] = []
    room = 0  # the first line comes at once
    try:
        for line in lines:
            block.append(line)
            room -= len(line) + 1
            if room < 0:
                yield "\n".join(block)
                block = []
                room = _BLOCK
    # The lines that were read before the error are still printed.
    except ForgeError:
        yield from block
        raise
    yield from block


def write_progress(stream: TextIO, text: str) -> None:
    """Write a line, ignoring write errors."""
    try:
        print(text, file=stream, flush=True)
    except OSError:
        _silence(stream)


def on_reader_closed(stream: TextIO, then: Callable[[], None]) -> None:
    """Call *then* from a thread when the reader closes the pipe, even if nothing more is written."""

    def watch() -> None:
        poller = select.poll()
        poller.register(stream.fileno(), 0)  # errors and hang-ups are always reported
        # macOS cannot poll a terminal and reports POLLNVAL at once.
        if any(events & (select.POLLERR | select.POLLHUP) for _, events in poller.poll()):
            then()

    if hasattr(select, "poll"):
        threading.Thread(target=watch, name="reader", daemon=True).start()


def report_write_error(error: OSError) -> int:
    """Handle a failure to write help or version text to stdout, and return the exit code.

    A closed pipe is silent and gives 0. Any other error is printed on stderr.
    """
    _silence(sys.stdout)
    if isinstance(error, BrokenPipeError):
        return 0
    write_progress(sys.stderr, error_text(_write_error(error), coloured=False))
    return OperationFailed.exit_code


def _write_error(error: OSError) -> OperationFailed:
    return OperationFailed(
        "FG0418",
        "cannot write to standard output",
        why=error.strerror or str(error),
        hint="free up disk space and rerun the command",
    )


def _silence(stream: TextIO) -> None:
    """Redirect the stream, including its buffered data, to /dev/null."""
    with suppress(OSError, ValueError):
        devnull = os.open(os.devnull, os.O_WRONLY)
        os.dup2(devnull, stream.fileno())
        os.close(devnull)
