"""Which gateway this is: its version, and whether its request path was compiled ahead of time."""

from __future__ import annotations

from importlib import metadata
from pathlib import Path
from types import FunctionType
from typing import Final

from edge.wire.active_request import Turn

BUILD: Final = "interpreted" if isinstance(Turn.begin, FunctionType) else "compiled"
"""Both behave the same; compiled, a request costs half the CPU."""


def why_interpreted() -> str | None:
    """Why it could not be compiled when it was installed; None when it is, or was not to be."""
    try:
        return Path(__file__).with_name("interpreted.txt").read_text("utf-8").strip()
    except OSError:
        return None


def version() -> str:
    """Of the installed package; `unknown` where its sources run without one."""
    try:
        return metadata.version("praxis-grid")
    except metadata.PackageNotFoundError:
        return "unknown"
