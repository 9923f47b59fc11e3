"""Read and run the code blocks of the documentation."""

from __future__ import annotations

import re
import subprocess
import textwrap
from pathlib import Path

ROOT = Path(__file__).parents[2]


def blocks(page: str | Path, language: str) -> list[str]:
    found = re.findall(rf"(?ms)^ *```{language}\n(.*?)^ *```", (ROOT / page).read_text("utf-8"))
    return [textwrap.dedent(block) for block in found]


def first_lab() -> tuple[str, str, str]:
    """Split the first-lab guide into its first command, the tour and the removal."""
    *tour, remove = blocks("docs/guides/grid/first-lab.md", "sh")
    init, _, rest = "".join(tour).partition("\n")
    return init, rest, remove


def shell(script: str, **options) -> str:
    """Run a script that must succeed, and return its stdout."""
    done = subprocess.run(
        ["bash", "-eo", "pipefail", "-c", script],
        capture_output=True,
        text=True,
        check=False,
        timeout=1200,
        **options,
    )
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-6000:]
    return done.stdout
