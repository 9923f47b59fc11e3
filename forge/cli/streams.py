"""Standard output and error when nobody reads them any more, or the disk behind them is full.

A run that changes things goes on: what it would have said is lost, what it does is recorded. A result that
cannot be written whole is an error, since a script would take half of it for all; one whose reader has
closed its end (`| head`) is not.
"""

from __future__ import annotations

import os
import select
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TextIO

from forge.errors import OperationFailed
from forge.render.problems import error_text


def say(stream: TextIO, text: str) -> bool:
    """Writes a line of a result; whether anybody still reads. Raises OperationFailed FG0418 where it cannot
    be written."""
    try:
        print(text, file=stream, flush=True)
    except BrokenPipeError:
        _silence(stream)
        return False
    except OSError as error:
        _silence(stream)
        raise _unwritten(error) from error
    return True


def mention(stream: TextIO, text: str) -> None:
    """Writes a line on the way, if it can be written."""
    try:
        print(text, file=stream, flush=True)
    except OSError:
        _silence(stream)


def when_unread(stream: TextIO, then: Callable[[], None]) -> None:
    """Calls *then*, from a thread, once the stream's reader has gone. Writing tells it too, but only with the
    next line, and a quiet service may have none."""

    def watch() -> None:
        poller = select.poll()
        poller.register(stream.fileno(), 0)  # errors alone, which are always told
        # macOS cannot poll a terminal and reports POLLNVAL at once.
        if any(events & (select.POLLERR | select.POLLHUP) for _, events in poller.poll()):
            then()

    if hasattr(select, "poll"):
        threading.Thread(target=watch, name="reader", daemon=True).start()


def report_write_error(error: OSError) -> int:
    """The exit code after standard output refused what the command line itself says (help, a version)."""
    _silence(sys.stdout)
    if isinstance(error, BrokenPipeError):
        return 0
    mention(sys.stderr, error_text(_unwritten(error), coloured=False))
    return OperationFailed.exit_code


def _unwritten(error: OSError) -> OperationFailed:
    return OperationFailed(
        "FG0418",
        "the result cannot be written",
        why=error.strerror or str(error),
        hint="make room where standard output goes, and run it again",
    )


def _silence(stream: TextIO) -> None:
    """From now on what is written goes nowhere, what is still in its buffer included."""
    with suppress(OSError, ValueError):
        nowhere = os.open(os.devnull, os.O_WRONLY)
        os.dup2(nowhere, stream.fileno())
        os.close(nowhere)
