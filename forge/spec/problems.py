"""Configuration problems, each with a code, a location and a hint.

A Problem is meant to be safe to print: its message quotes only keys and values that are not secret, such as
names, and its excerpt is already masked.
"""

from collections.abc import Iterable
from enum import StrEnum

from forge.errors import Place, UsageError
from praxis_frozen import Frozen

STATUS_PATCH = "FG0138"
_SCHEMA_CODES = frozenset({"FG0103", "FG0104", "FG0105", "FG0106", "FG0107"})


class Severity(StrEnum):
    """How serious a problem is. ERROR: the file is unusable. WARNING: it is usable but probably wrong."""

    ERROR = "error"
    WARNING = "warning"


class Excerpt(Frozen):
    """A masked source line, with the caret's column (from 1) and length."""

    text: str
    column: int
    length: int = 1


class Problem(Frozen):
    """One error or warning about forge.yaml or a file that it includes.

    Attributes:
        code: The error code, such as FG0104, which `praxis-forge explain` documents.
        message: One line without a full stop.
        path: The field that it is about, such as `spec.services[0].ports[1].host`.
        help: The suggested fix.
    """

    code: str
    severity: Severity
    message: str
    place: Place
    path: str = ""
    help: str = ""
    excerpt: Excerpt | None = None

    @property
    def is_error(self) -> bool:
        return self.severity is Severity.ERROR


class ConfigErrors(UsageError):
    """The configuration is invalid, and nothing was changed.

    `problems` lists the errors and warnings in source order. Files with schema errors come first, because
    those errors cause further errors in the other files.
    """

    def __init__(self, file: str, problems: Iterable[Problem]) -> None:
        self.file = file
        self.problems = by_place(problems)
        errors = [p for p in self.problems if p.is_error]
        first = errors[0]
        count = "1 problem" if len(errors) == 1 else f"{len(errors)} problems"
        super().__init__(
            first.code,
            f"{file} cannot be used: {count}",
            why=first.message,
            hint=first.help,
            changed=False,
            place=first.place,
        )


def by_place(problems: Iterable[Problem]) -> tuple[Problem, ...]:
    """Deduplicate problems and sort them by location, with files that break the schema first."""
    unique = dict.fromkeys(problems)
    malformed = {p.place.file for p in unique if p.is_error and p.code in _SCHEMA_CODES}
    return tuple(
        sorted(unique, key=lambda p: (p.place.file not in malformed, p.place, p.code, p.path, p.message))
    )
