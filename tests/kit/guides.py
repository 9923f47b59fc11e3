"""Read and run the code blocks of the documentation."""

import re
import subprocess
import textwrap
from pathlib import Path

ROOT = Path(__file__).parents[2]


def read(page: str | Path) -> str:
    """The text of a page. With `PAGE#anchor`, the text from that `##` heading to the next."""
    path, _, wanted = str(page).partition("#")
    text = (ROOT / path).read_text("utf-8")
    if not wanted:
        return text
    (found,) = (part for part in text.split("\n## ") if anchor(part.partition("\n")[0]) == wanted)
    return found


def anchor(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def blocks(page: str | Path, language: str) -> list[str]:
    found = re.findall(rf"(?ms)^ *```{language}\n(.*?)^ *```", read(page))
    return [textwrap.dedent(block) for block in found]


def first_lab() -> tuple[str, str, str]:
    """Split the tour of the grid's lab into its first command, the rest and the removal."""
    *tour, remove = blocks("docs/guides/grid/labs.md#start-it-and-break-it", "sh")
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
