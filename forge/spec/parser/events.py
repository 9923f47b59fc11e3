"""Read YAML parser events and translate syntax errors into actionable messages.

Uses libyaml if available, otherwise PyYAML's Python parser, with the same results.
"""

import re
from collections.abc import Iterator
from typing import Any

import yaml

from forge.spec.parser.nodes import Span
from forge.spec.parser.text import lines_of
from praxis_frozen import Frozen

MAX_DEPTH = 64
"""The maximum nesting depth of YAML. Real labs have 12 levels; Helm values rarely exceed 20."""


class YamlProblem(Frozen):
    """A YAML-level error. If `fatal`, the rest of the file was not parsed."""

    code: str
    message: str
    span: Span
    help: str = ""
    fatal: bool = False


class FatalYamlError(Exception):
    """A YAML error, such as bad syntax, after which the rest of the file cannot be parsed."""

    def __init__(self, fault: YamlProblem) -> None:
        super().__init__(fault.message)
        self.fault = fault


def fatal_error(code: str, message: str, span: Span, help_: str = "") -> FatalYamlError:
    return FatalYamlError(YamlProblem(code, message, span, help_, fatal=True))


def events(text: str) -> Iterator[Any]:
    """Yield parser events. Raises FatalYamlError on a syntax error."""
    loader: Any = yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader
    parser = loader(text)
    try:
        while parser.check_event():
            yield parser.get_event()
    except yaml.MarkedYAMLError as error:
        raise _syntax(error, text) from None
    except yaml.YAMLError, ValueError:
        raise fatal_error("FG0101", "cannot be read as YAML", Span(1, 1, 1, 2)) from None
    finally:
        parser.dispose()


_MESSAGES: tuple[tuple[str, str, str], ...] = (
    (
        "mapping values are not allowed",
        "unexpected colon",
        "put a value with a colon and a space in quotes",
    ),
    ("could not find expected ':'", "a colon is missing after a key", "check this line and the one above"),
    ("cannot start any token", "a value cannot begin with this character", "put the value in quotes"),
    ("maximum nesting depth", f"nested deeper than {MAX_DEPTH} levels", ""),
    (
        "expected '-' indicator",
        "this line does not belong to any list or mapping above it",
        "check the indentation",
    ),
    ("expected key", "this line does not belong to any list or mapping above it", "check the indentation"),
    ("block end", "this line does not belong to any list or mapping above it", "check the indentation"),
    ("expected ',' or '}'", "a comma or } is missing here", "quote values that contain { or }"),
    ("expected ',' or ']'", "a comma or ] is missing here", "quote values that contain [ or ]"),
    ("alias", "not a valid alias", "put a value that begins with * in quotes"),
    ("anchor", "not a valid anchor", "put a value that begins with & in quotes"),
    ("tag", "not a valid tag", "put a value that begins with ! in quotes"),
    ("escape", "an unknown escape in double quotes", "use single quotes, or double the backslash"),
)
"""Clearer texts for YAML syntax errors, as rows of (substring of the parser's error, message, hint)."""


def _syntax(error: yaml.MarkedYAMLError, text: str) -> FatalYamlError:
    """Translate a parser error and locate its cause, without quoting the file."""
    mark, context = error.problem_mark or error.context_mark, error.context_mark
    problem = error.problem or "cannot be read as YAML"
    if context and "quoted scalar" in (error.context or "") and "end of stream" in problem:
        span = Span(context.line + 1, context.column + 1, context.line + 1, context.column + 2)
        return fatal_error("FG0101", "the quote opened here is never closed", span, "add the closing quote")
    line, column = (mark.line + 1, mark.column + 1) if mark else (1, 1)
    span = Span(line, column, line, column + 1)
    if mark and _character(text, line, column) == "\t":
        return fatal_error("FG0101", "tabs are not allowed here", span, "indent with spaces")
    if mark and _follows_first_key(text, line, column) and "mapping values" in problem:
        message = "this key continues the value of the line above"
        return fatal_error("FG0101", message, span, "check the indentation, and the colon in the line above")
    for part, message, help_ in _MESSAGES:
        if part in problem:
            return fatal_error("FG0101", message, span, help_)
    help_ = (
        f"the enclosing value starts on line {context.line + 1}"
        if context and context.line + 1 != line
        else ""
    )
    return fatal_error("FG0101", problem, span, help_)


def _follows_first_key(text: str, line: int, column: int) -> bool:
    before = "".join(lines_of(text)[line - 1 : line])[: column - 1]
    return re.fullmatch(r" *(- +)*\S+ *", before) is not None


def _character(text: str, line: int, column: int) -> str:
    lines = lines_of(text)
    return lines[line - 1][column - 1 : column] if line <= len(lines) else ""
