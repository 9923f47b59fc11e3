"""The setup and teardown that `grid-e2e` commands share: lock the lab, bring it up, take it down."""

import io
import os
import platform
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO, cast

import typer
from rich.console import Console
from rich.markup import escape

from e2e.lab.forge_cli import ForgeCommandFailed
from e2e.lab.grid_lab import GridLab, LabUnavailable
from e2e.report.next_steps import forge_command
from forge.api import LabStatus
from forge.errors import ForgeError

FAILED, USAGE, NO_LAB = 1, 2, 3
_STDERR = 2


class _BestEffortStderr(io.TextIOBase):
    """A stderr stream that ignores write errors, so that a closed pipe does not abort a run."""

    def write(self, text: str) -> int:
        with suppress(OSError, ValueError, AttributeError):  # full, closed or None
            try:
                sys.stderr.write(text)
                sys.stderr.flush()
            except OSError:  # the text stays buffered, and a failed flush at exit would make the code 120
                with Path(os.devnull).open("wb") as null:
                    os.dup2(null.fileno(), sys.stderr.fileno())
        return len(text)

    def isatty(self) -> bool:
        return sys.stderr is not None and sys.stderr.isatty()

    def fileno(self) -> int:
        return sys.stderr.fileno()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return getattr(sys.stderr, "encoding", "utf-8")


def execute(lab: GridLab, out: Path, work: Callable[[Console, threading.Event], int]) -> None:
    """Run *work* with the lab locked, and exit the process with the code that it returns.

    The code is 3 if the lab cannot be used, and 130 after SIGINT or SIGTERM.
    """
    _check_writable(out)
    # Typeshed's IO has more methods than rich needs.
    console = Console(file=cast("IO[str]", _BestEffortStderr()), highlight=False, soft_wrap=True)
    cancel = _cancel_on_signals(lab)
    try:
        with lab.lock():
            code = work(console, cancel)
    except (LabUnavailable, ForgeError) as missing:
        where = f"{missing.place}: " if isinstance(missing, ForgeError) and missing.place else ""
        console.print(f"[red]cannot use the lab:[/] {escape(f'{where}{missing}')}")
        code = NO_LAB
    finally:
        lab.close()
    sys.exit(128 + signal.SIGINT if cancel.is_set() else code)


def _check_writable(out: Path) -> None:
    """Create the report directory and check that it is writable, before a run of several minutes."""
    try:
        out.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise typer.BadParameter(f"cannot write the report to {out}: {error.strerror}") from error
    if not os.access(out, os.W_OK | os.X_OK):
        raise typer.BadParameter(f"cannot write the report to {out}: Permission denied")


def _cancel_on_signals(lab: GridLab) -> threading.Event:
    cancel = threading.Event()

    def interrupt(*_: object) -> None:
        cancel.set()
        with suppress(OSError):  # unbuffered, since the signal may have interrupted a print
            os.write(_STDERR, b"\nstopping, and removing what this run started\n")
        with suppress(LabUnavailable, ForgeError):
            lab.api.interrupt()

    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, lambda *_: cancel.set())
    return cancel


def bring_up(lab: GridLab, console: Console, cancel: threading.Event, *, quiet: bool) -> tuple[str, ...]:
    """Run `praxis-forge up`, unless the lab is already up and healthy.

    Returns a description of each problem that a running lab had before, such as a changed or unhealthy
    resource or an active fault. Raises ForgeCommandFailed.
    """
    drift: tuple[str, ...] = ()
    if lab.api.is_up:
        status = lab.api.status()
        if status.ok:
            console.print(f"the lab is up: {escape(str(lab.config))}")
            return ()
        drift = tuple(_drift(status))
    for line in drift:
        console.print(f"repairing {line}", style="yellow", markup=False)
    console.print("bringing the lab up" + "; --verbose shows each step" * quiet)
    started = time.monotonic()
    flags = ["--delete-data"] if lab.deletes_data else []
    lab.forge.run_attached("up", "--for-tests", *flags, quiet=quiet, cancel=cancel)
    if quiet:
        console.print(f"the lab is up after {time.monotonic() - started:.0f} s")
    return drift


def _drift(status: LabStatus) -> Iterator[str]:
    for row in status.rows:
        if row.ok:
            continue
        kinds = dict.fromkeys(ref.kind for ref in row.recorded.objects) if row.recorded else {}
        name = f"{row.key} ({', '.join(kinds)})" if kinds else str(row.key)
        yield f"{name}: {'; '.join(row.drift) or 'unhealthy'}"
    for fault in status.faults:
        yield f"{fault.name}: a fault was active"


def take_down(lab: GridLab, console: Console, *, quiet: bool) -> None:
    if not lab.api.is_up:
        return
    console.print("taking the lab down")
    try:
        lab.forge.run_attached("down", "--for-tests", quiet=quiet)
    except ForgeCommandFailed as failed:
        console.print(f"[red]cannot remove the lab completely:[/] {escape(str(failed))}")
        console.print(f"to try again:  {forge_command(lab)} down")


def machine() -> tuple[str, ...]:
    system = f"{platform.system()} {platform.release()}"
    return f"{os.cpu_count()} cores", system, f"Python {platform.python_version()}"
