"""Find out whether the user has pointed the docker command at an engine of their choice."""

import json
from collections.abc import Mapping
from pathlib import Path

from forge.errors import ForgeError
from forge.host import command

_VERSION_S = 5.0


def chosen_by(environ: Mapping[str, str]) -> str:
    """Return the setting that names the Docker engine, such as `DOCKER_HOST`, or "" for the default one."""
    if environ.get("DOCKER_HOST"):
        return "DOCKER_HOST"
    context = environ.get("DOCKER_CONTEXT") or _current_context(environ)
    return "" if context in ("", "default") else f"the Docker context {context}"


def docker_runs_podman() -> bool:
    """Whether the `docker` command is Podman under another name."""
    try:
        with command.start(["docker", "--version"]) as running:
            return running.output(timeout_s=_VERSION_S).out.startswith("podman")
    except OSError, ForgeError:
        return False


def _current_context(environ: Mapping[str, str]) -> str:
    try:
        folder = Path(environ.get("DOCKER_CONFIG") or Path.home() / ".docker")
        return str(json.loads((folder / "config.json").read_bytes())["currentContext"] or "")
    except OSError, ValueError, LookupError, TypeError, RuntimeError:
        return ""
