"""Format the warnings about services that may run old code, because files were edited after their start."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence

_FILES_SHOWN = 10


def edit_lines(files_by_service: Mapping[str, Sequence[str]]) -> list[str]:
    """Return a phrase such as `app.py changed after web started` for each distinct set of edited files."""
    services_by_files: dict[tuple[str, ...], list[str]] = {}
    for service, files in sorted(files_by_service.items()):
        services_by_files.setdefault(tuple(files), []).append(service)
    lines = []
    for files, services in services_by_files.items():
        shown = ", ".join(name if name.isprintable() else json.dumps(name) for name in files[:_FILES_SHOWN])
        if len(files) > _FILES_SHOWN:
            shown += f" and {len(files) - _FILES_SHOWN} more"
        lines.append(f"{shown} changed after {', '.join(services)} started")
    return lines


def restart_command(services: Collection[str]) -> str:
    return f"`praxis-forge service restart {' '.join(sorted(services))}`"


def edit_warning(files_by_service: Mapping[str, Sequence[str]]) -> str:
    """Return a warning that services may run old code, with the edited files and a restart command.

    It is for a test or sweep that ran although files were edited after the services started.
    """
    edits = "; ".join(edit_lines(files_by_service))
    return f"the lab may run old code: {edits}. To load the edits, run {restart_command(files_by_service)}"


def uptime_note(started_at: Mapping[str, float], now: float) -> str:
    """Return a note on the uptime of services whose code Forge cannot fully check for edits."""
    uptimes = [f"{name} for {_rounded(now - at)}" for name, at in sorted(started_at.items())]
    limit = "Outside a git repository, Forge sees only edits of the files that a command names"
    return f"already running: {', '.join(uptimes)}. {limit}"


def _rounded(seconds: float) -> str:
    for unit, length_s in (("d", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length_s:
            return f"{seconds // length_s:.0f} {unit}"
    return f"{seconds:.0f} s"
