"""Generate the forge.yaml that `config init` writes.

It is either an example lab, or a lab that includes the user's Compose file or Procfile.
"""

import json
import re
from collections.abc import Sequence

from forge.spec.compose.choice import NO_FLAGS
from forge.spec.compose.project import ComposeRequest
from forge.spec.model import API_VERSION
from forge.spec.parser.scalars import resolve
from forge.spec.procfile import is_procfile_name
from forge.spec.show import yaml_text

SCHEMA_FILE = "forge.schema.json"
SCHEMA_COMMENT = f"# yaml-language-server: $schema={SCHEMA_FILE}\n"
"""The first line with which an editor finds the schema, for completion and checks."""

USUALLY_UNREAD = ("/tests", "/test", "/conftest.py", "/test_*.py", "/README.md")
"""The patterns that Forge suggests for `ignoreEdits`, if the project has such files."""

_STARTER = """\
# A lab for praxis-forge: two small web servers, one waiting for the other.
#
#   praxis-forge plan       preview the changes
#   praxis-forge up         create or update the lab
#   praxis-forge status     show its state
#   praxis-forge down       remove it
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment

metadata:
  # Containers and the network are named after it: @NAME@-web, @NAME@-net.
  name: @NAME@

spec:
  wait: true  # `up` fails unless everything becomes ready

  runtime:
    # docker, podman, or embedded: supervised processes on a machine without a container engine.
    # auto uses the first one that works.
    provider: auto

  images:
    # On embedded, this command replaces the image; [] runs the service's args directly.
    - name: python:3.15-slim
      process: []

  services:
    - name: api
      image: python:3.15-slim
      network: environment
      args: [python3, -m, http.server, "8000"]
      ports:
        - bindAddress: 127.0.0.1
          host: 8081
          container: 8000
      healthCheck:
        type: http
        port: 8000
        path: /
        interval: 500ms
        timeout: 2s
        retries: 20

    - name: web
      image: python:3.15-slim
      network: environment
      # api has a health check, so web starts once it is healthy.
      dependsOn: [api]
      env:
        GREETING: hello
      args: [python3, -m, http.server, "8000"]
      ports:
        - bindAddress: 127.0.0.1
          host: 8080
          container: 8000
      healthCheck:
        type: http
        port: 8000
        path: /
        interval: 500ms
        timeout: 2s
        retries: 20
"""

_WITH_COMPOSE = """\
# A lab for praxis-forge, with the services of a Compose file.
#
#   praxis-forge up         start them, with containers and volumes of their own
#   praxis-forge status     show their state
#   praxis-forge down       remove them; named volumes stay, unless you add -v
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment

# The lab is named after the Compose project, as in shop-lab, so each worktree has its own.
include:
  - {file}

spec:
  wait: true  # `up` fails unless everything becomes ready
"""

_FROM_PROCFILE = """\
# A lab for praxis-forge, with the processes of the Procfile. They run in this folder.
# The lab is named after the folder, so each worktree has its own.
#
#   praxis-forge up         start them
#   praxis-forge logs       show their output
#   praxis-forge down       end them
"""


def procfile_starter(file: str, restarted: Sequence[str] = ()) -> str:
    """Return a forge.yaml that includes the Procfile beside it, and restarts some lines after any edit."""
    header = {"apiVersion": API_VERSION, "kind": "Environment"}
    entry = file if is_procfile_name(file) else {"procfile": file}
    text = _FROM_PROCFILE + yaml_text({**header, "include": [entry], "spec": {"wait": True}})
    if restarted:
        text += "  services:  # `up` and tests restart these after an edit; write [] if one reloads itself\n"
    return text + "".join(f'    - name: {name}\n      restartOnChange: ["."]\n' for name in restarted)


def compose_starter(file: str, choice: ComposeRequest = NO_FLAGS) -> str:
    """Return a forge.yaml that includes the Compose file beside it.

    Args:
        choice: Further files, profiles and env files. Its files begin with *file*, if it has any.
    """
    written = file if re.fullmatch(r"[\w.-]+", file) else json.dumps(file, ensure_ascii=False)
    if len(choice.files) > 1 or choice.profiles or choice.env_files:
        settings = {"path": choice.files or file, "profiles": choice.profiles, "envFile": choice.env_files}
        lines = [
            f"{key}: {json.dumps(value, ensure_ascii=False)}" for key, value in settings.items() if value
        ]
        written = "\n    ".join(lines)
    return _WITH_COMPOSE.format(file=written)


def ignore_edits_line(patterns: Sequence[str]) -> str:
    """Return the line to append to a forge.yaml that ends with its `spec`, or "" if there are no patterns."""
    if not patterns:
        return ""
    return (
        f"  ignoreEdits: {json.dumps(list(patterns))}  # no service reads these, so an edit stops no test\n"
    )


def starter(name: str = "lab") -> str:
    """Return a valid starter forge.yaml for a name produced by `name_from`."""
    # A folder may be called `2026` or `null`, which YAML would not read as a string without quotes.
    written = name if isinstance(resolve(name), str) else f'"{name}"'
    return _STARTER.replace("name: @NAME@", f"name: {written}").replace("@NAME@", name)


def name_from(folder: str) -> str:
    """Derive a valid environment name from a directory name, leaving room for suffixes."""
    return re.sub(r"[^a-z0-9]+", "-", folder.lower()).strip("-")[:40].strip("-") or "lab"
