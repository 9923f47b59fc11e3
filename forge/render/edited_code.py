"""Format the warnings about services that may run old code, because files were edited after their start."""

import json
from collections.abc import Collection, Mapping, Sequence

_FILES_SHOWN = 10


def edit_lines(files_by_service: Mapping[str, Sequence[str]], verb: str = "started") -> list[str]:
    """Return a phrase such as `app.py changed after web started` for each distinct set of edited files."""
    services_by_files: dict[tuple[str, ...], list[str]] = {}
    for service, files in sorted(files_by_service.items()):
        services_by_files.setdefault(tuple(files), []).append(service)
    lines = []
    for files, services in services_by_files.items():
        shown = ", ".join(name if name.isprintable() else json.dumps(name) for name in files[:_FILES_SHOWN])
        if len(files) > _FILES_SHOWN:
            shown += f" and {len(files) - _FILES_SHOWN} more"
        lines.append(f"{shown} changed after {', '.join(services)} {verb}")
    return lines


def restart_command(services: Collection[str]) -> str:
    return f"`praxis-forge service restart {' '.join(sorted(services))}`"


def edit_warning(files_by_service: Mapping[str, Sequence[str]]) -> str:
    """Return a warning that services may run old code, with the edited files and a restart command.

    It is for a test or sweep that ran although files were edited after the services started.
    """
    edits = "; ".join(edit_lines(files_by_service))
    return f"the lab may run old code: {edits}. To load the edits, run {restart_command(files_by_service)}"
