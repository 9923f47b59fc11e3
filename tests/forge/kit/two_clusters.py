"""A private copy of the two-clusters lab with a free port and, on Docker, substitute images."""

import shutil
import urllib.request
from pathlib import Path

from tests.kit.backends import free_port

ROOT = Path(__file__).parents[3]
IMAGE = "two-clusters/echo:dev"
CLUSTERS = ("east", "west")


def copied(folder: Path, name: str = "two-clusters") -> int:
    """Copy the environment to *folder* under a unique name and return its host port."""
    source = ROOT / "environments" / "two-clusters"
    shutil.copytree(
        source, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".forge", "__pycache__")
    )
    port = free_port()
    replaced(folder / "forge.yaml", "host: 18090", f"host: {port}")
    replaced(folder / "forge.yaml", "name: two-clusters\n", f"name: {name}\n")
    return port


def replaced(path: Path, old: str, new: str) -> None:
    """Replace *old* in the file. Raises AssertionError if it is absent, which means that the lab changed."""
    text = path.read_text(encoding="utf-8")
    assert old in text, f"{old!r} is not in {path}"
    path.write_text(text.replace(old, new), encoding="utf-8")


def said(port: int) -> str:
    """Return the response from the lab's published port."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=10) as answer:
        return str(answer.read().decode().strip())
