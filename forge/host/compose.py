"""Read a Compose project with `docker compose config`, which needs no engine."""

import io
import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from pathlib import Path
from typing import Any

import yaml
from dotenv.parser import parse_stream

from forge.spec.compose import sources
from forge.spec.compose.project import ComposeFailed, ComposeRequest, Project
from forge.spec.files import MAX_TEMPLATE_BYTES
from forge.spec.redaction.origins import KnownValues
from forge.threads import SharedCalls, in_background

_TIMEOUT_S = 60.0
_VARIABLES = "x-forge-variables"
"""The top-level `x-` key that Forge adds to a Compose project to learn the values of its variables.

Compose interpolates the key's content, and prints it with the rest of the project.
"""
_FILES = "x-forge-compose-file"
"""The top-level `x-` key that Forge adds to a Compose project to learn the value of COMPOSE_FILE.

Reading the environment is not enough, because .env may set that variable too.
"""
_UNSET = re.compile(r'The \\?"(\w+)\\?" variable is not set')
_LOG_LINE = re.compile(r'time="[^"]*" level=(warning|info)|WARN\[')
_QUOTED_LINE = re.compile(
    r"(in variable name|unterminated quoted value|[Ii]nvalid template:|with another \$\.).*"
)
"""Matches the part of a Compose error that quotes an input line, which may hold a secret."""


def read_project(
    request: ComposeRequest, folder: Path, environ: Mapping[str, str], on_read: Callable[[Path], None]
) -> Project:
    """Read the Compose project of the lab in *folder*, with `docker compose config`.

    *on_read* is called with each input file before it is read. Raises ComposeFailed.
    """
    run, inputs, project_folder = _prepare(request, folder, environ, on_read)
    try:
        output, log = run()
        model = _unescaped(json.loads(output))
    except subprocess.CalledProcessError as error:
        message = f"Compose cannot read {', '.join(request.files)}: {_reason(error.stderr, inputs, environ)}"
        raise ComposeFailed(message, "correct it until `docker compose config` passes") from None
    except subprocess.TimeoutExpired:
        message = f"Compose did not answer within {_TIMEOUT_S:g} s"
        raise ComposeFailed(message, "try `docker compose config`") from None
    except (OSError, ValueError) as error:
        raise ComposeFailed(
            f"Compose gave no usable answer: {error}", "try `docker compose config`"
        ) from None

    project = Project(model, str(project_folder), str(folder), model.get(_VARIABLES) or {})
    project.file_variable = model.get(_FILES) or ""
    for variable in inputs.unset(log):
        message = f"the variable {variable} is not set, so Compose reads it as empty"
        project.warn((), message, "export it, set it in .env, or pass it with --set; write a literal $ as $$")
    return project


def read_ahead(request: ComposeRequest, folder: Path, environ: Mapping[str, str]) -> None:
    """Start Compose in the background, so that a later `read_project` finds the result cached.

    Nothing is started if Compose's input files cannot all be determined. Raises ComposeFailed.
    """
    run, inputs, _ = _prepare(request, folder, environ, lambda _: None)
    if inputs.is_complete:
        in_background(run)


def _prepare(
    request: ComposeRequest, folder: Path, environ: Mapping[str, str], on_read: Callable[[Path], None]
) -> tuple[Callable[[], tuple[str, str]], _Inputs, Path]:
    """Prepare a run of `docker compose config` for a Compose project, without starting it.

    Returns a function that runs the command, the files and variables that it will read, and the project's
    folder.
    """
    files = [Path(os.path.normpath(folder / name)) for name in request.files]
    env_files = [folder / name for name in request.env_files]
    inputs = _Inputs(on_read)
    for file in files:
        inputs.add_compose_file(file, files[0].parent)
    for file in env_files:
        inputs.add_env_file(file)

    if not (shutil.which("docker") or shutil.which("docker-compose")):
        raise _not_installed()
    flags: tuple[str, ...] = ()
    for flag, values in (
        ("--file", [*files, "-"]),
        ("--profile", request.profiles),
        ("--env-file", env_files),
    ):
        for value in values:
            flags += (flag, str(value))
    flags += ("config", "--format", "json")
    if request.service:
        flags += ("--", request.service)
    extension = json.dumps(
        {_VARIABLES: {name: f"${{{name}-}}" for name in sorted(inputs.variables)}, _FILES: "${COMPOSE_FILE-}"}
    )
    # $PWD must not depend on the directory from which Forge was started.
    variables = tuple({**environ, "PWD": str(files[0].parent)}.items())
    run = _shared_config if inputs.is_complete else _config.__wrapped__
    return partial(run, flags, extension, variables, tuple(inputs.texts.items())), inputs, files[0].parent


@dataclass(slots=True, repr=False)
class _Inputs:
    """The files and variables that Compose will read for a project.

    Attributes:
        is_complete: True if every input file is known, because all were parsed and no path depends on a
            variable. Only then may Compose's output be cached.
    """

    on_read: Callable[[Path], None]
    texts: dict[Path, str | None] = field(default_factory=dict)
    variables: set[str] = field(default_factory=lambda: {"COMPOSE_PROFILES"})
    assignments: list[tuple[str, str]] = field(default_factory=list)
    is_complete: bool = True

    def add_compose_file(self, file: Path, folder: Path) -> None:
        if file in self.texts:
            return
        self.add_env_file(folder / ".env")
        root = sources.outline(self._read(file))
        if root is None:
            self.is_complete = False
            return
        self.variables.update(sources.secret_variables(root))
        for name in sources.env_files(root):
            self.add_env_file(folder / name)
        for name in sources.compose_files(root):
            other = Path(os.path.normpath(folder / name))
            self.add_compose_file(other, other.parent)

    def add_env_file(self, file: Path) -> None:
        if file in self.texts:
            return
        for binding in parse_stream(io.StringIO(self._read(file))):
            if binding.key and binding.value:
                self.assignments.append((binding.key, binding.value))

    def unset(self, log: str) -> list[str]:
        """Return the name of each variable that Compose's log calls unset, or else its place.

        A `$NAME` without braces may be the end of a password, so it is not quoted.
        """
        return sorted({self._name_or_place(name) for name in _UNSET.findall(log)})

    def _name_or_place(self, name: str) -> str:
        place = "after a $ in the project's files"
        for file, text in reversed(self.texts.items()):
            if re.search(rf"\$\{{{name}\b", text or ""):
                return name
            if found := re.search(rf"(?<!\$)\${name}\b", text or ""):
                place = f"at {file}:{found.string.count('\n', 0, found.start()) + 1}"
        return place

    def _read(self, file: Path) -> str:
        if re.search("[$~]", str(file)):
            self.is_complete = False
        self.on_read(file)
        text = None
        with suppress(OSError, ValueError):  # Compose reports a file that it needs
            if file.is_file():
                with file.open(encoding="utf-8-sig", errors="replace") as stream:
                    text = stream.read(MAX_TEMPLATE_BYTES)
        self.texts[file] = text
        self.variables |= sources.variable_names(text or "")
        return text or ""


@lru_cache(maxsize=8)
def _config(
    flags: tuple[str, ...], stdin: str, variables: tuple[tuple[str, str], ...], _texts: object
) -> tuple[str, str]:
    """Run `docker compose config`, and return its output and its log.

    The result is cached, because a command or a test loads its lab often.
    """
    environ = dict(variables)

    def run(argv: Sequence[str]) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            argv,
            input=stdin,
            env=environ,
            cwd=environ["PWD"],
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=_TIMEOUT_S,
            check=False,
        )

    for program in (("docker", "compose"), ("docker-compose",)):
        if shutil.which(program[0]) is None:
            continue
        done = run([*program, *flags])
        if done.returncode == 0:
            return done.stdout, done.stderr
        # Compose fails to print the path of a build's SSH key as JSON, so such a project is read as YAML.
        if "types.SSHKey" in done.stderr:
            at = flags.index("--format") + 1
            done = run([*program, *flags[:at], "yaml", *flags[at + 1 :]])
            if done.returncode == 0:
                return json.dumps(yaml.safe_load(done.stdout), default=str), done.stderr
        # A failure means a broken Compose file only if this program is Compose 2 or later. `docker` without
        # the plugin fails too, and then `docker-compose` is tried.
        version = run([*program, "version", "--short"])
        if version.returncode == 0 and not version.stdout.startswith("1."):
            done.check_returncode()
    raise _not_installed()


_shared_config = SharedCalls(_config)


def _not_installed() -> ComposeFailed:
    message = "Forge reads Compose files with Docker Compose 2 or later, which is not installed"
    return ComposeFailed(message, "install the `docker compose` plugin, or put docker-compose on PATH")


def _unescaped(value: Any) -> Any:
    """Replace each `$$` with `$` in Compose's output, at any depth.

    Compose doubles each `$`, so that its output is a Compose file again.
    """
    if isinstance(value, dict):
        return {_unescaped(key): _unescaped(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_unescaped(item) for item in value]
    return value.replace("$$", "$") if isinstance(value, str) else value


def _reason(log: str, inputs: _Inputs, environ: Mapping[str, str]) -> str:
    """Return Compose's error on one line, with the values of the project's variables masked.

    PWD and HOME are not masked. The names of unset variables are appended.
    """
    known = KnownValues()
    for name, value in (*environ.items(), *inputs.assignments):
        if value and name in inputs.variables and name not in ("PWD", "HOME"):
            known.add_input(name, value)
    lines = known.redactor().text(log, patterns=False).splitlines()
    reason = " ".join(line.strip() for line in lines if line.strip() and not _LOG_LINE.match(line))
    reason = _QUOTED_LINE.sub(r"\1 ***", reason)
    if unset := inputs.unset(log):
        reason += f" (not set: {', '.join(unset)})"
    return reason
