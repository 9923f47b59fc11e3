"""Compare what a command prints, in terminals and in a pipe, with a file in `tests/forge/render/golden`.

After a deliberate change, run the tests with PRAXIS_TEST_GOLDEN=write, and read the difference.
"""

import os
import pty
import re
import subprocess
import sys
import termios
from contextlib import suppress
from pathlib import Path

FOLDER = Path(__file__).parents[1] / "render" / "golden"
WIDTHS = (80, 120)


def printed(forge, arguments, columns):
    """Return the exit code and stdout. Without *columns*, stdout is a pipe."""
    environ = {name: value for name, value in forge.environ.items() if name != "COLUMNS"}
    ours, theirs = pty.openpty() if columns else os.pipe()
    if columns:
        termios.tcsetwinsize(theirs, (50, columns))
    argv = [sys.executable, "-m", "forge", *arguments]
    with subprocess.Popen(argv, cwd=forge.folder, env=environ, stdout=theirs) as process:
        os.close(theirs)
        output = b""
        with suppress(OSError):  # a terminal's end
            while chunk := os.read(ours, 65536):
                output += chunk
    os.close(ours)
    return process.returncode, output.decode().replace("\r\n", "\n")


def with_fixed_ages(text):
    """An age has at most three characters, so the table keeps its layout."""
    text = re.sub(r"(?m)(?<=  )\d\d?[smh]$", "1m", text)
    return re.sub(r"(?<=  )(\d[smh] |\d\d[smh])(?=  )", "1m ", text)


def assert_status(forge, name, renamed=None):
    """Check `status` against the file *name*. *renamed* maps patterns of this run's names to the file's."""
    parts = []
    for columns in (*WIDTHS, None):
        code, text = printed(forge, ["status"], columns)
        for actual, shown in (renamed or {}).items():
            text = re.sub(actual, shown, text)
        table = text.split("\n\n")[1].splitlines()
        assert columns is None or max(map(len, table)) <= columns, text
        place = f"{columns} columns" if columns else "a pipe"
        parts.append(f"==== {place}, exit code {code}\n{with_fixed_ages(text)}")
    file = FOLDER / f"{name}.txt"
    if os.environ.get("PRAXIS_TEST_GOLDEN") == "write":
        file.write_text("\n".join(parts))
    assert "\n".join(parts) == file.read_text()
