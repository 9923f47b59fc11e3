"""Run `praxis-forge` as a subprocess, where a scenario must print or search the command's own output.

For everything else, the verifier calls the Python API in `forge.api`.
"""

import os
import re
import subprocess
import sys
import tempfile
import threading
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass

_WARNING = re.compile(r"[\d: ]*warning\b")
_POLL_S = 0.2
_OWN_SIGNAL_S = 2.0


class ForgeCommandFailed(Exception):
    """`praxis-forge` exited with an unexpected code."""

    def __init__(self, arguments: tuple[str, ...], code: int, output: str) -> None:
        super().__init__(f"praxis-forge {' '.join(arguments)} exited with {code}: {output.strip()[-2000:]}")
        self.code = code


@dataclass(frozen=True, slots=True)
class ForgeCli:
    """Runs `praxis-forge` commands on one lab.

    Attributes:
        argv: The program, and the flags that select the lab.
    """

    argv: Sequence[str]

    def __call__(self, *arguments: str, timeout_s: float = 600.0, codes: Collection[int] = (0,)) -> str:
        """Run `praxis-forge` with *arguments*, and return its stdout.

        Raises ForgeCommandFailed unless its exit code is in *codes*.
        """
        argv = [*self.argv, *arguments]
        done = subprocess.run(
            argv, env=_environ(), capture_output=True, text=True, timeout=timeout_s, check=False
        )
        if done.returncode not in codes:
            raise ForgeCommandFailed(arguments, done.returncode, done.stderr or done.stdout)
        return done.stdout

    def run_attached(
        self, *arguments: str, quiet: bool = False, cancel: threading.Event | None = None
    ) -> None:
        """Run `praxis-forge` with *arguments* and its output shown, and terminate it once *cancel* is set.

        With *quiet*, only its warnings are shown, unless it fails. Raises ForgeCommandFailed.
        """
        with tempfile.TemporaryFile("w+", errors="replace") as held:
            output = held if quiet else None
            process = subprocess.Popen([*self.argv, *arguments], env=_environ(), stdout=output, stderr=output)
            code = _wait(process, cancel or threading.Event())
            held.seek(0)
            with suppress(OSError):  # a closed pipe must not abort the run
                sys.stderr.writelines(line for line in held if code or _WARNING.match(line))
        if code:
            raise ForgeCommandFailed(arguments, code, "see above")


def _environ() -> dict[str, str]:
    # With GITHUB_ACTIONS set, Forge emits a workflow annotation for each problem that it reports.
    return {k: v for k, v in os.environ.items() if k != "GITHUB_ACTIONS"}


def _wait(process: subprocess.Popen[bytes], cancel: threading.Event) -> int:
    """Wait for *process* and return its exit code, or terminate it once *cancel* is set.

    Ctrl-C reaches Forge too, so it gets time to stop before it is sent a signal.
    """
    while not cancel.is_set():
        with suppress(subprocess.TimeoutExpired):
            return process.wait(_POLL_S)
    with suppress(subprocess.TimeoutExpired):
        return process.wait(_OWN_SIGNAL_S)
    process.terminate()
    return process.wait()
