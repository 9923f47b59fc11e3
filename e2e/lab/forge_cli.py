"""Run `praxis-forge` as a subprocess, as a user would."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path
from typing import Any


class ForgeCommandFailed(Exception):
    """`praxis-forge` exited with an unexpected code."""

    def __init__(self, arguments: tuple[str, ...], code: int, output: str) -> None:
        super().__init__(f"praxis-forge {' '.join(arguments)} exited with {code}: {output.strip()[-2000:]}")
        self.code = code
        self.output = output


@dataclass(frozen=True, slots=True)
class ForgeCli:
    """Forge commands for one forge.yaml. runtime: the value of --runtime, if any. flags: further ones."""

    config: Path
    runtime: str | None = None
    flags: tuple[str, ...] = ()

    def __call__(self, *arguments: str, timeout_s: float = 600.0, codes: Collection[int] = (0,)) -> str:
        """Return the command's stdout. Raises ForgeCommandFailed unless its exit code is in *codes*."""
        process = subprocess.run(
            self.argv(arguments),
            env=self._environ(),
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
        if process.returncode not in codes:
            raise ForgeCommandFailed(arguments, process.returncode, process.stderr or process.stdout)
        return process.stdout

    def data(self, *arguments: str, timeout_s: float = 600.0, codes: Collection[int] = (0,)) -> Any:
        """Return the `data` field of the command's JSON output."""
        return json.loads(self(*arguments, "--output", "json", timeout_s=timeout_s, codes=codes))["data"]

    def run_attached(self, *arguments: str) -> None:
        """Run the command with its output on the user's terminal. Raises ForgeCommandFailed."""
        process = subprocess.run(self.argv(arguments), env=self._environ(), check=False)
        if process.returncode:
            raise ForgeCommandFailed(arguments, process.returncode, "see above")

    def argv(self, arguments: tuple[str, ...]) -> list[str]:
        runtime = ("--runtime", self.runtime) if self.runtime is not None else ()
        return [
            sys.executable,
            "-P",
            "-m",
            "forge",
            "--config",
            str(self.config),
            *runtime,
            *self.flags,
            *arguments,
        ]

    @staticmethod
    def _environ() -> dict[str, str]:
        return {k: v for k, v in os.environ.items() if k != "GITHUB_ACTIONS"}
