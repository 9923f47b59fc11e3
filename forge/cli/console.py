"""Command output: results go to stdout, and progress and errors to stderr."""

import json
import os
import sys
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from forge.app.lab import LocatedLab
from forge.cli import streams
from forge.cli.hints import complete_commands
from forge.cli.options import GlobalFlags
from forge.errors import ForgeError
from forge.notes import WarningNote
from forge.render.problems import annotation, error_text, problem_json
from forge.render.run import error_json
from forge.render.style import Style, wants_colour
from forge.spec.problems import Problem

API_VERSION = "forge.praxis.dev/output/v1alpha1"


class Console:
    """Thread-safe output of one command, as text or JSON."""

    def __init__(self, flags: GlobalFlags) -> None:
        self.is_json = flags.output == "json"
        self.out = Style(wants_colour(os.environ, is_terminal=sys.stdout.isatty()))
        self.err = Style(wants_colour(os.environ, is_terminal=sys.stderr.isatty()))
        self.is_live = sys.stderr.isatty() and os.environ.get("TERM") != "dumb" and not self.is_json
        self.is_quiet = False
        # Output that may be kept in a log must not have text that could not be masked.
        self.may_be_logged = not sys.stdout.isatty() or "CI" in os.environ
        self._lock = threading.Lock()
        self.lab: LocatedLab | None = None

    def hint(self, text: str) -> str:
        """Return *text* with the flags that select this lab added to its `praxis-forge` commands."""
        return complete_commands(text, self.lab)

    def result(self, lines: Iterable[str], data: dict[str, Any]) -> None:
        """Print *lines* in text mode, or *data* as one JSON document."""
        if self.is_json:
            self._json("Success", data)
        else:
            for line in lines:
                if not streams.write_result(sys.stdout, line):
                    return

    def line(self, text: str) -> None:
        """Print a line on stdout ahead of the command's result, except in JSON mode. Ignores write errors."""
        if not self.is_json:
            with self._lock:
                streams.write_progress(sys.stdout, text)

    def note(self, text: str) -> None:
        """Print an informational message on stderr. --quiet leaves only warnings."""
        if self.is_quiet and not isinstance(text, WarningNote):
            return
        with self._lock:
            streams.write_progress(sys.stderr, self.err.paint(self.hint(text), "dim"))

    def note_from_signal(self, text: str) -> None:
        """Print from a signal handler, bypassing the lock and buffer that the interrupted code may hold."""
        with suppress(OSError, ValueError):
            os.write(sys.stderr.fileno(), (self.err.paint(text, "dim") + "\n").encode())

    def progress(self, text: str) -> None:
        """Print an already styled line on stderr."""
        with self._lock:
            streams.write_progress(sys.stderr, text)

    def error(self, error: ForgeError) -> None:
        """Print an error as text on stderr, or as JSON on stdout."""
        self.annotate(getattr(error, "problems", ()))
        # FG0418 means that stdout cannot be written, so that error goes to stderr even in JSON mode.
        if self.is_json and error.code != "FG0418":
            self._json("Error", self._error_data(error) or self._with_hint(error_json(error)))
            return
        self.text_error(error)

    def _with_hint(self, data: dict[str, Any]) -> dict[str, Any]:
        """Return an error's JSON with the flags that make the commands of its hint reach this lab."""
        return data | {"hint": self.hint(data["hint"])} if data.get("hint") else data

    def annotate(self, problems: Iterable[Problem]) -> None:
        """Emit a file annotation for each problem when running in GitHub Actions."""
        if os.environ.get("GITHUB_ACTIONS") == "true":
            for problem in problems:
                self.progress(annotation(problem))

    def text_error(self, error: ForgeError) -> None:
        with self._lock:
            streams.write_progress(sys.stderr, self.hint(error_text(error, coloured=self.err.coloured)))

    def failure(self, data: dict[str, Any]) -> None:
        """Print the result of a failed run, in JSON mode only."""
        if self.is_json:
            self._json("Error", data)

    def _error_data(self, error: ForgeError) -> dict[str, Any] | None:
        problems = getattr(error, "problems", None)
        if problems is None:
            return None
        return {"message": error.what, "problems": [problem_json(p) for p in problems]}

    def _json(self, status: str, data: dict[str, Any]) -> None:
        document = {"apiVersion": API_VERSION, "kind": "CommandResult", "status": status, "data": data}
        streams.write_result(sys.stdout, json.dumps(document, indent=2, ensure_ascii=False))


def clock() -> str:
    """Return the time of day for progress lines."""
    return time.strftime("%H:%M:%S")
