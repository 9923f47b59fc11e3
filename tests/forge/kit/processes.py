"""Specs and programs for tests of supervised processes."""

import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

from forge.embedded.process.kernel import procfs
from forge.embedded.process.spec import Backoff, ProcessSpec

DEADLINE_S = 60.0
QUICK = Backoff(first_s=0.01, cap_s=0.05, stable_s=30.0)


def python(script: str, *args: str) -> tuple[str, ...]:
    """Build argv for a script. The scripts need no packages, and -S -I halves start-up time."""
    return (sys.executable, "-I", "-S", "-c", script, *args)


STAY = python("import signal; signal.pause()")


def spec(root: Path, argv: tuple[str, ...] = STAY, name: str = "web", **fields: Any) -> ProcessSpec:
    env = {"PATH": os.environ["PATH"]}
    plain = ProcessSpec(name, argv, str(root / name / "root"), env=env, backoff=QUICK, grace_s=0.5)
    return replace(plain, **fields)


def is_gone(pid: int) -> bool:
    """Whether the process no longer exists or is a zombie."""
    return procfs.start_ticks(pid) is None or procfs.is_zombie(pid)
