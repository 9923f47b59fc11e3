"""Run pytest, and tell unsteady tests from failing ones by running the modules of a few failures again.

Thousands of tests start real servers in parallel, possibly on a loaded machine. A test that passes only the
second time is reported as UNSTEADY: a defect to fix, but not a regression. The second run has the same
arguments and takes whole modules, because a test may fail for what an earlier one left behind.

There is no second run after a failed property, whose counterexample stands whatever happens next, or after a
failed teardown, which is how fixtures report leaks. A quick test gets none, as in `make test`.
PRAXIS_TEST_RETRY=0 forbids it for all, as for a release.
"""

import compileall
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

FEW = 5
SOURCES = ("forge", "grid", "edge", "e2e", "tests")
_COMPILED_BY_PYTEST = re.compile(r"/test_\w+\.py$")


def main(arguments: list[str]) -> int:
    """Run pytest with *arguments* and return its exit code, or that of the second run."""
    # Under PYTHONDONTWRITEBYTECODE, each of the thousands of subprocesses would recompile its imports.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    for folder in filter(os.path.isdir, SOURCES):
        compileall.compile_dir(folder, quiet=1, workers=0, rx=_COMPILED_BY_PYTEST)
    command = [sys.executable, "-m", "pytest", "-p", "tests.plugins.retryable", *arguments]
    with tempfile.TemporaryDirectory() as folder:
        record = Path(folder, "failed.json")
        code = subprocess.run([*command, f"--record-retryable={record}"], check=False).returncode
        failed = json.loads(record.read_text("utf-8")) if record.exists() else []
    if code != 1 or not 1 <= len(failed) <= FEW or os.environ.get("PRAXIS_TEST_RETRY") == "0":
        return code
    modules = sorted({test.partition("::")[0] for test in failed})
    _say("once more", modules)
    code = subprocess.run([*command, *(f"--only-module={each}" for each in modules)], check=False).returncode
    if code == 0:
        _say("UNSTEADY, failed and then passed", failed)
    return code


def _say(what: str, names: list[str]) -> None:
    sys.stdout.write("\n  ".join([f"\n{what}:", *names]) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
