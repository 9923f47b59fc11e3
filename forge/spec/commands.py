"""The `command` and `entrypoint` of a service, each a list or a string that is split into words."""

import re
import shlex
from typing import Annotated

from pydantic import BeforeValidator, Field

from forge.spec.fields import EnvValue, field_error

_TEMPLATE = r"""\{\{\s*(?:"[^"]*"\s*|[^{}"']*)\}\}"""
_PIECE = re.compile(
    rf"""(?P<space>[ \t\r\n]+)
    | (?P<template>{_TEMPLATE})
    | '(?P<single>[^']*)'
    | "(?P<double>(?:{_TEMPLATE}|\\.|[^"\\])*+)"
    | \\(?P<escaped>.)
    | (?P<operator>[;&|<>()`])
    | (?P<unclosed>["'\\])
    | (?P<plain>.)""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_UNCLOSED = "the command has an unclosed quote"


def _split_command(value: object) -> object:
    """Split a `command` string into words as Compose does, keeping each template whole.

    A shell operator, at which Compose stops reading, is refused.

    `shlex` can neither keep templates nor refuse operators, and keeps a backslash between double quotes.
    """
    if not isinstance(value, str):
        return value
    words: list[list[str]] = [[]]
    for piece in _PIECE.finditer(value):
        kind = str(piece.lastgroup)
        if kind == "unclosed":
            raise field_error("FG0104", _UNCLOSED, "write it as a list")
        if kind == "operator":
            message = f'"{piece[0]}" needs a shell, and the command runs without one'
            raise field_error("FG0104", message, "write sh -c '...', or put that argument in quotes")
        if kind == "space":
            words.append([])
        elif kind == "double":
            words[-1].append(_ESCAPE.sub(r"\1", piece[kind]))
        else:
            words[-1].append(piece[kind])
    return ["".join(pieces) for pieces in words if pieces]


def _split_entrypoint(value: object) -> object:
    """Split an `entrypoint` string into words with `shlex`. Any other value is returned unchanged.

    The rules differ from those for `command`, but existing forge.yaml files depend on them.
    """
    try:
        return shlex.split(value) if isinstance(value, str) else value
    except ValueError:
        raise field_error("FG0104", _UNCLOSED, "write it as a list") from None


_WRITTEN = str | list[EnvValue]
Arguments = Annotated[tuple[Annotated[EnvValue, Field(max_length=131_071)], ...], Field(max_length=1024)]
Command = Annotated[Arguments, BeforeValidator(_split_command, json_schema_input_type=_WRITTEN)]
Entrypoint = Annotated[
    tuple[EnvValue, ...], BeforeValidator(_split_entrypoint, json_schema_input_type=_WRITTEN)
]
