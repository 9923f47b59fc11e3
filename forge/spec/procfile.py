"""Translate a Procfile into services that run as they do under foreman. No I/O."""

from __future__ import annotations

import re
from typing import Any

from forge.errors import UsageError
from forge.spec.parser.text import lines_of

PROCFILE = "Procfile"
ENV_FILE = ".env"
DEFAULT_PORT = 5000
_PORT_STEP = 100
_RELEASE = "release"
"""On Heroku, this entry runs to its end before the others start."""
_ENTRY = re.compile(r"([A-Za-z0-9_-]+)\s*:\s*(.+)")
_READS_PORT = re.compile(r"\$\{?PORT\b")


def procfile_services(text: str, first_port: int, shell: str, *, has_env_file: bool) -> list[dict[str, Any]]:
    """Return the entries for spec.services. Raises UsageError FG0104."""
    commands = _commands(text)
    services = []
    for index, (name, line) in enumerate(commands.items()):
        port = first_port + index * _PORT_STEP
        service: dict[str, Any] = {"name": name, "command": [shell, "-c", line.replace("{{", '{{ "{{" }}')]}
        if has_env_file:
            service["envFile"] = ENV_FILE
        service["env"] = {"PORT": port}
        if name != _RELEASE:
            if name == "web" or _READS_PORT.search(line):
                service["ports"] = [f"127.0.0.1:{port}:{port}"]
            if _RELEASE in commands:
                service["dependsOn"] = [{"name": _RELEASE, "condition": "completed"}]
        services.append(service)
    return services


def _commands(text: str) -> dict[str, str]:
    """Map service names to shell lines. foreman skips a malformed line, which would lose a process."""
    commands: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, lines_of(text)), start=1):
        if not line or line.startswith("#"):
            continue
        entry = _ENTRY.fullmatch(line)
        name = entry[1].lower().replace("_", "-").strip("-") if entry else ""
        if entry is None or not name:
            raise _error(
                f"{PROCFILE}:{number}: expected NAME: COMMAND", "correct the line, or start it with #"
            )
        if name in commands:
            raise _error(f'{PROCFILE}:{number}: two services would be called "{name}"', "rename one of them")
        commands[name] = entry[2]
    if not commands:
        raise _error(f"{PROCFILE} has no processes", "add a line such as `web: python3 app.py`")
    return commands


def _error(what: str, hint: str) -> UsageError:
    return UsageError("FG0104", what, hint=hint, changed=False)
