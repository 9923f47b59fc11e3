"""Run a private copy of the grid-edge lab on free host ports."""

import re
import secrets
import shutil
import textwrap
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from e2e.lab.grid_lab import GridLab
from e2e.report import files
from e2e.runner.recorder import ScenarioRecord, run_scenarios
from e2e.runner.scenario import Scenario
from e2e.steps.actions import replace_file
from tests.kit import release
from tests.kit.guides import blocks
from tests.kit.ports import free_port

ROOT = Path(__file__).parents[3]
WORDS = ("8443", "8444")
"""The ports that the file publishes on this machine."""
SHORT_EXPIRY = (
    ("manifests/network-control.yaml", r"maxAge: \w+", "maxAge: 16s"),
    ("configs/praxis-edge.yaml", r"degraded_after_seconds: \d+", "degraded_after_seconds: 10"),
    ("configs/praxis-edge.yaml", r"not_ready_after_seconds: \d+", "not_ready_after_seconds: 12"),
)
"""Overlays are renewed after 8 s and stale after 12 s, which shortens the scenarios that wait for either."""


def substitute(path: Path, pattern: str, replacement: str) -> None:
    """Replace a regular expression in a file; it must match."""
    text, count = re.subn(pattern, replacement, path.read_text(encoding="utf-8"))
    assert count, f"{pattern!r} is not in {path}"
    replace_file(path, text)


def copied(folder: Path) -> Path:
    """Copy the environment and its manifests in the repository's layout; return the forge.yaml path."""
    ignore = shutil.ignore_patterns(".forge", "__pycache__", "e2e-report")
    shutil.copytree(ROOT / "environments" / "grid-edge", folder / "environments" / "grid-edge", ignore=ignore)
    shutil.copytree(ROOT / "grid" / "deploy", folder / "grid" / "deploy", ignore=ignore)
    config = folder / "environments" / "grid-edge" / "forge.yaml"
    text = config.read_text(encoding="utf-8")
    for word in WORDS:
        assert f'default: "{word}"' in text
        text = text.replace(f'default: "{word}"', 'default: "0"')
    assert "  name: grid-edge\n" in text
    text = text.replace("  name: grid-edge\n", f"  name: grid-{secrets.token_hex(4)}\n")
    config.write_text(text, encoding="utf-8")
    shorten_expiry(config.parent)
    return config


def released_copy(folder: Path, version: str) -> Path:
    """Copy a release's environment and manifests, with only its name and host ports changed."""
    for part in ("environments", "grid/deploy"):
        shutil.copytree(release.source(version) / part, folder / part)
    config = folder / "environments" / "grid-edge" / "forge.yaml"
    for word in WORDS:
        substitute(config, rf'(default: "|host: ){word}', rf"\g<1>{free_port()}")
    substitute(config, "  name: grid-edge\n", f"  name: grid-{secrets.token_hex(4)}\n")
    return config


def add_from_readme(config: Path, name: str) -> None:
    """Append the README's example entry to the list `regions` or `edges`."""
    entry = blocks("environments/grid-edge/README.md", "text")[("regions", "edges").index(name) - 2]
    substitute(config, rf"\n    {name}:\n(      .*\n)+", r"\g<0>" + textwrap.indent(entry, " " * 6))


def shorten_expiry(lab: Path) -> None:
    for name, pattern, replacement in SHORT_EXPIRY:
        substitute(lab / name, pattern, replacement)


@contextmanager
def brought_up(config: Path, runtime: str) -> Iterator[GridLab]:
    """Bring the lab up, and always take it down afterwards."""
    lab = GridLab(config, runtime)
    try:
        lab.forge("up", timeout_s=900)
        yield lab
    finally:
        lab.forge("down", timeout_s=300)
        lab.close()


def run_one(lab: GridLab, scenario: Scenario) -> ScenarioRecord:
    """Run one scenario and return its record."""
    (record,) = run_scenarios(lab, (scenario,), lambda *_: None, threading.Event())
    return record


def transcript(record: ScenarioRecord) -> str:
    """The start of the transcript, for an assertion's message."""
    return "\n".join(files.transcript(record).splitlines()[:120])
