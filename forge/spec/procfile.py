"""Translate a Procfile into services that run as they do under honcho. No I/O.

A Procfile states no order, so Heroku's names supply it. `web`, `worker` and `clock` are the application, and
start when `release` has completed. Any other line may be their database, so it starts first and ends last.
Nothing tells when such a line is ready, so `release` is then tried again for some time.
"""

from __future__ import annotations

import re
from typing import Any

from forge.errors import UsageError
from forge.spec.parser.text import lines_of

PROCFILE = "Procfile"
PROCFILES = (PROCFILE, "Procfile.dev")
"""What `config init` looks for, in this order."""
ENV_FILE = ".env"
DEFAULT_PORT = 5000
_PORT_STEP = 100
_RELEASE = "release"
_APPLICATION = frozenset({"web", "worker", "clock"})
_RELEASE_RETRIES = 8
"""With the supervisor's back-off, they take 23 s."""
_ENTRY = re.compile(r"([A-Za-z0-9_-]+)\s*:\s*(.+)")
_READS_PORT = re.compile(r"\$\{?PORT\b")


def is_procfile_name(name: str) -> bool:
    """Whether a file is called like `Procfile`, `Procfile.dev` or `dev.procfile`."""
    return PROCFILE.lower() in name.lower() and not name.endswith((".yaml", ".yml", ".json"))


def procfile_services(text: str, file: str, first_port: int, *, has_env_file: bool) -> list[dict[str, Any]]:
    """Return the entries for spec.services. *file* is for messages. Raises UsageError FG0104."""
    commands = _commands(text, file)
    backing = [name for name in commands if name != _RELEASE and not _is_application(name)]
    services = []
    for index, (name, line) in enumerate(commands.items()):
        port = first_port + index * _PORT_STEP
        service: dict[str, Any] = {"name": name, "command": ["sh", "-c", line.replace("{{", '{{ "{{" }}')]}
        service["job"] = name == _RELEASE
        if has_env_file:
            service["envFile"] = ENV_FILE
        service["env"] = {"PORT": port}
        if name != _RELEASE and _READS_PORT.search(line):
            service["ports"] = [f"127.0.0.1:{port}:{port}"]
        if _is_application(name) and _RELEASE in commands:
            service["dependsOn"] = [{"name": _RELEASE, "condition": "completed"}]
        elif backing and name not in backing:
            service["dependsOn"] = list(backing)
        if backing and name == _RELEASE:
            service |= {"restart": "on-failure", "maxRestarts": _RELEASE_RETRIES}
        services.append(service)
    return services


def order_note(services: list[dict[str, Any]]) -> str:
    """Say which lines start before `release` and how to change that, since the Procfile does not tell."""
    for service in services:
        if service["name"] == _RELEASE and "dependsOn" in service:
            earlier = ", ".join(service["dependsOn"])
            return (
                f"these lines start before `release`, which may need them: {earlier}. "
                f"While `release` fails, it runs up to {_RELEASE_RETRIES} more times. "
                "If a line needs the release instead, take it out of release's dependsOn, "
                "and give it `dependsOn: {release: {condition: completed}}`"
            )
    return ""


def _is_application(name: str) -> bool:
    """Whether it is called like `web`, `web2` or `mail-worker`."""
    return name.rstrip("0123456789-").rpartition("-")[2] in _APPLICATION


def _commands(text: str, file: str) -> dict[str, str]:
    """Map service names to shell lines. foreman skips a malformed line, which would lose a process."""
    commands: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, lines_of(text)), start=1):
        if not line or line.startswith("#"):
            continue
        entry = _ENTRY.fullmatch(line)
        name = entry[1].lower().replace("_", "-").strip("-") if entry else ""
        if entry is None or not name:
            raise _error(f"{file}:{number}: expected NAME: COMMAND", "correct the line, or start it with #")
        if name in commands:
            raise _error(f'{file}:{number}: two services would be called "{name}"', "rename one of them")
        commands[name] = entry[2]
    if not commands:
        raise _error(f"{file} has no processes", "add a line such as `web: python3 app.py`")
    return commands


def _error(what: str, hint: str) -> UsageError:
    return UsageError("FG0104", what, hint=hint, changed=False)
