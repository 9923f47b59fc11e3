"""Run the suite on all cores, then rerun the failures serially if there are only a few.

Thousands of tests start real servers in parallel, possibly on a loaded machine. A test that passes only on
the rerun is reported as flaky: a defect to fix in the test or the code, but not a regression. A second
failure, or too many failures, fails the run.

Sources are compiled to bytecode first. Otherwise, under PYTHONDONTWRITEBYTECODE, each of the thousands of
subprocesses would recompile its imports.
"""

from __future__ import annotations

import compileall
import json
import os
import subprocess
import sys
from pathlib import Path

FEW = 5
SOURCES = ("forge", "grid", "edge", "e2e", "tests")
_LAST = Path(".pytest_cache/v/cache/lastfailed")


def main(arguments: list[str]) -> int:
    """Run pytest with *arguments* and return its exit code, or that of the rerun."""
    for folder in SOURCES:
        compileall.compile_dir(folder, quiet=1, workers=0)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    _LAST.unlink(missing_ok=True)
    code = subprocess.run([sys.executable, "-m", "pytest", *arguments], check=False).returncode
    failed = _failed()
    if code != 1 or not 1 <= len(failed) <= FEW:
        return code
    _say("once more, alone", failed)
    alone = [sys.executable, "-m", "pytest", "-p", "no:xdist", "-p", "no:cacheprovider", *failed]
    code = subprocess.run(alone, check=False).returncode
    if code == 0:
        _say("UNSTEADY, failed among the others and passed alone", failed)
    return code


def _say(what: str, tests: list[str]) -> None:
    sys.stdout.write("\n  ".join([f"\n{what}:", *tests]) + "\n")
    sys.stdout.flush()


def _failed() -> list[str]:
    try:
        return sorted(json.loads(_LAST.read_text("utf-8")))
    except OSError:
        return []


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
