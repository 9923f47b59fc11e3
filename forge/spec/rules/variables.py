"""Warn about shell-style variables that nothing expands, and about secret inputs in arguments."""

import re
from collections.abc import Iterator

from forge.spec.model import Environment
from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, at, child
from forge.spec.problems import Problem, Severity
from forge.spec.redaction.spans import COMMAND_KEYS
from forge.spec.source import Source

_INPUT = re.compile(r"(?<!\$)\$\{env:(\w+)\}")
_COMPOSE_VARIABLE = re.compile(r"\$\{(?!env:)([A-Za-z_]\w*)(?:\}|:?[-?+])")
_SHELL_VARIABLE = re.compile(r"\$\{?(\w+)")
_FREE_FORM_FIELDS = frozenset({"env", "values", "data", "properties", "build"})


def compose_variables_are_not_expanded(_: Environment, source: Source) -> Iterator[Problem]:
    """Warn about a Compose-style `${VAR}` in a service, which Forge passes on unexpanded.

    There is no warning for an argument that the service's own shell can expand.
    """
    services = at(source.root, ("spec", "services"))
    for index, service in enumerate(services.items if isinstance(services, ListNode) else ()):
        for path, node in _scalars(service, ("spec", "services", index)):
            names = _COMPOSE_VARIABLE.findall(node.written or str(node.value))
            if _is_argument(path):
                names = [name for name in names if not _has_variable(service, name)]
            if names and not (path[3:4] == ("command",) and _is_own_script(service)):
                message = f"${{{names[0]}}} is passed on as it is"
                help_ = f"write ${{env:{names[0]}}} and declare it in spec.inputs"
                if _is_argument(path):
                    help_ += f"; for the service's own shell, write ${names[0]}"
                yield source.raw_problem("FG0172", message, path, help=help_, severity=Severity.WARNING)


def variables_in_commands_have_a_shell(environment: Environment, source: Source) -> Iterator[Problem]:
    """Warn about a variable, as in `--port $PORT`, in a command that runs without a shell.

    Only POD_IP and the variables in the service's `env` and `secrets` count. Words with spaces and services
    with an entrypoint are skipped, because they may be a script or a shell.
    """
    for index, service in enumerate(environment.spec.services):
        words = [word for word in service.command if len(word.split()) == 1]
        names = _SHELL_VARIABLE.findall(" ".join(words))
        known = [name for name in names if name in ("POD_IP", *service.env, *service.secrets)]
        if known and not service.entrypoint and not service.command[0].endswith("sh"):
            message = f"${known[0]} is passed on as it is, because the command runs without a shell"
            path = ("spec", "services", index, "command")
            yield source.warning("FG0172", message, path, help="write sh -c '...'")


def secret_inputs_stay_out_of_arguments(environment: Environment, source: Source) -> Iterator[Problem]:
    secret = {entry.name for entry in environment.spec.inputs if entry.secret}
    if not secret:
        return
    for section in ("services", "images", "stacks"):
        for path, node in _scalars(at(source.root, ("spec", section)), ("spec", section)):
            names = [name for name in _INPUT.findall(node.written or "") if name in secret]
            if names and _is_argument(path):
                message = f"the input {names[0]} is secret, and arguments are visible to other processes"
                help_ = "pass it in env"
                yield source.raw_problem("FG0171", message, path, help=help_, severity=Severity.WARNING)


def _is_argument(path: Path) -> bool:
    fields = path[3:]  # below the entry's own position or name
    return not COMMAND_KEYS.isdisjoint(fields) and _FREE_FORM_FIELDS.isdisjoint(fields)


def _is_own_script(service: Node) -> bool:
    """Whether a service has no image and a command like `sh -c LINE`, as a Procfile entry has."""
    flag = at(service, ("command", 1))
    return child(service, "image") is None and isinstance(flag, ScalarNode) and flag.value == "-c"


def _has_variable(service: Node, name: str) -> bool:
    """Whether the environment variable *name* may be set for a service, given as a YAML node.

    That is so if it is in `env` or `secrets`, if it is POD_IP, or if the service has an `envFile`.
    """
    if name == "POD_IP" or child(service, "envFile") is not None:
        return True
    return any(at(service, (field, name)) is not None for field in ("env", "secrets"))


def _scalars(node: Node | None, path: Path) -> Iterator[tuple[Path, ScalarNode]]:
    if isinstance(node, MapNode):
        for key, value in node.entries.items():
            if not key.startswith("x-"):
                yield from _scalars(value, (*path, key))
    elif isinstance(node, ListNode):
        for index, item in enumerate(node.items):
            yield from _scalars(item, (*path, index))
    elif node is not None and not node.span.is_compose:
        yield path, node
