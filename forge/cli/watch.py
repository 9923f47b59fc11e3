"""The loops of `up --watch` and `status --watch`.

They report errors and go on, until a signal arrives or the reader of `status` closes its pipe.
"""

import functools
import os
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import NoReturn

from rich.control import Control
from typer import Exit

from forge.app.lab import LocatedLab
from forge.app.run_options import RunListener, RunOptions
from forge.app.status import masked, status
from forge.app.watch import LabWatcher
from forge.cli import streams
from forge.cli.console import Console
from forge.cli.lab_output import LabOutput
from forge.cli.progress import Detail
from forge.cli.runner import run_plan
from forge.cli.saves import WATCHING, SaveReport
from forge.cli.signals import SignalCancel, cancel_on_signal
from forge.cli.status import print_status
from forge.errors import ForgeError
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Plan
from forge.render.status import status_json

_STATUS_INTERVAL_S = 2.0


def watch_up(
    lab: LocatedLab, console: Console, options: RunOptions, *, logs: bool, verbose: bool
) -> NoReturn:
    watcher = LabWatcher(lab, options)
    detail = Detail.VERBOSE if verbose else Detail.NORMAL
    note_once = functools.cache(console.note)
    with cancel_on_signal(console.note_from_signal) as stop, LabOutput(lab, console) as output:

        def run(listener: RunListener) -> tuple[Plan, RunOutcome]:
            return watcher.up(output.listening(listener), stop)

        _run_in_full(lambda listener: run(replace(listener, note=note_once)), console, stop, detail)
        output.follow(with_logs=logs and not console.is_json)
        while changed := watcher.wait(stop):
            paths = [os.path.relpath(path, lab.root) for path in changed]
            if verbose or console.is_json:
                for path in paths:
                    console.note(f"changed: {path}")
                _run_in_full(run, console, stop, detail)
            else:
                SaveReport(console, paths, note_once).run(run)
    raise Exit(128 + stop.signal_number)


def _run_in_full(
    run: Callable[[RunListener], tuple[Plan, RunOutcome]],
    console: Console,
    stop: SignalCancel,
    detail: Detail,
) -> None:
    try:
        run_plan("up", console, lambda listener, _: run(listener), cancel=stop, detail=detail)
    except ForgeError as error:
        console.error(error)
    except Exit:
        pass  # the failed actions are already printed
    if not stop.is_set():
        console.note(f"{WATCHING}; Ctrl-C leaves the lab running")


def watch_status(lab: LocatedLab, console: Console, *, wide: bool = False) -> NoReturn:
    """Show the status repeatedly until a signal arrives.

    A terminal is redrawn at each interval. Other output gets the status only when it has changed.
    """
    redraw = console.is_live and sys.stdout.isatty()
    note_once = functools.cache(console.note)
    previous: object = None
    with cancel_on_signal(lambda _: None) as stop:
        streams.on_reader_closed(sys.stdout, stop.set)
        while not stop.is_set():
            try:
                found = masked(lab, status(lab, note_once), withholds=console.may_be_logged)
            except ForgeError as error:
                if previous != str(error):
                    console.error(error)
                previous = str(error)
            else:
                if redraw:
                    console.line(f"{Control.clear()}{Control.home()}")
                if redraw or previous != status_json(found):
                    print_status(found, console, wide=wide)
                previous = status_json(found)
            stop.wait(_STATUS_INTERVAL_S)
    raise Exit(128 + stop.signal_number if stop.signal_number else 0)
