"""The `praxis-forge` command as a user runs it, on a folder of its own."""

import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.kit.eventually import eventually

UNSETTLED = "does not stay as `up` left it"


def checked(done, exit_code, unsettled):
    """Check a command's exit code, unless that is None, and whether `up` warned of a step that is planned again.

    A test must expect that warning, because it usually shows a fault in Forge.
    """
    told = f"exit {done.returncode}\n{done.stdout}\n{done.stderr}"
    assert exit_code in (None, done.returncode), told
    assert (UNSETTLED in " ".join(told.split())) is unsettled, told
    return done


@dataclass
class Forge:
    """A CLI runner. folder: contains forge.yaml. env: added to this process's environment."""

    folder: Path
    env: Mapping[str, str] = field(default_factory=dict)
    timeout_s: float = 60.0

    @property
    def environ(self) -> dict[str, str]:
        plain = {k: v for k, v in os.environ.items() if not k.startswith("FORGE_") and k != "GITHUB_ACTIONS"}
        return {
            **plain,
            "NO_COLOR": "1",
            "FORGE_MIN_UPTIME": os.environ.get("FORGE_MIN_UPTIME", ""),
            **self.env,
        }

    def __call__(
        self, *arguments: str, check: int | None = 0, unsettled: bool = False
    ) -> subprocess.CompletedProcess[str]:
        """Run a command. `checked` describes the options."""
        done = subprocess.run(
            [sys.executable, "-m", "forge", *arguments],
            cwd=self.folder,
            env=self.environ,
            capture_output=True,
            text=True,
            timeout=self.timeout_s,
            check=False,
        )
        return checked(done, check, unsettled)

    def data(self, *arguments: str, check: int | None = 0) -> Any:
        """Run a command and return `data` from its JSON output."""
        return json.loads(self(*arguments, "--output", "json", check=check).stdout)["data"]

    @contextmanager
    def running(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Run a command in the background and kill it on exit if it is still running."""
        process = subprocess.Popen(
            [sys.executable, "-m", "forge", *arguments],
            cwd=self.folder,
            env=self.environ,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        try:
            yield process
        finally:
            if process.poll() is None:
                process.kill()
            process.communicate()


@contextmanager
def watching(forge, command):
    with forge.running(command, "--watch") as process:
        watchdog = threading.Timer(300, process.kill)
        watchdog.start()
        try:
            yield process
            process.send_signal(signal.SIGTERM)
            assert process.wait() == 143
        finally:
            watchdog.cancel()


def read_until(stream, text):
    seen = ""
    while text not in seen:
        line = stream.readline()
        assert line, seen
        seen += line
    return seen


def processes_with(marker: str) -> dict[int, str]:
    """PID -> command line of every process whose environment or command line holds marker."""
    found = {}
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit() or int(entry.name) == os.getpid():
            continue
        try:
            command = (entry / "cmdline").read_bytes()
            environ = (entry / "environ").read_bytes()
        except OSError:
            continue
        if command and marker.encode() in command + environ:
            found[int(entry.name)] = command.replace(b"\0", b" ").decode(errors="replace")
    return found


def processes_left(folder: Path) -> dict[int, str]:
    """Return a lab's processes after `down`, once the supervisor launchers of a killed `up` have exited.

    A launcher notices that it is orphaned only after Python has started. A fault's timer also needs a moment
    to see that its fault has ended. A daemon gets no such wait.
    """

    def is_ending(pid: int, line: str) -> bool:
        if "forge.app.faults.timer" in line:
            return True
        try:
            return "forge.embedded.process --dir" in line and os.getsid(pid) != pid
        except ProcessLookupError:
            return True  # it has just exited; look again

    return eventually(
        lambda: processes_with(str(folder)),
        lambda found: not any(map(is_ending, found, found.values(), strict=False)),
    )
