"""Configuration problems with their source positions."""

import difflib
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path as FilesystemPath

Path = tuple[str | int, ...]
_MAX_KEY_CHARS = 256


@dataclass(frozen=True, slots=True, order=True)
class ConfigProblem:
    """An error or warning about a setting, with its file, line, column and path.

    A path looks like `listeners[0].address`. Lines and columns start at 1, and 0 means the whole file.
    """

    file: str
    line: int
    column: int
    path: str
    why: str

    def __str__(self) -> str:
        where = f"{self.file}:{self.line}:{self.column}" if self.line else self.file
        return f"{where}: {self.path}: {self.why}" if self.path else f"{where}: {self.why}"


class ConfigRejected(Exception):
    """The configuration is invalid; nothing was opened or changed.

    files: the files it depends on, including missing ones.
    """

    def __init__(self, problems: Iterable[ConfigProblem], files: Iterable[FilesystemPath] = ()) -> None:
        self.problems = tuple(sorted(set(problems)))
        self.files = frozenset(files)
        super().__init__("\n".join(map(str, self.problems)))


def format_path(path: Path) -> str:
    """Format `("listeners", 0, "address")` as `listeners[0].address`, always on one line."""
    text = ""
    for part in path:
        if isinstance(part, int):
            text += f"[{part}]"
            continue
        key = part if len(part) <= _MAX_KEY_CHARS and part.isprintable() else ascii(part[:_MAX_KEY_CHARS])
        text += f".{key}" if text else key
    return text


def nearest(word: str, known: Iterable[str]) -> str | None:
    """Return the closest known word, or None if none is close."""
    return next(iter(difflib.get_close_matches(word, list(known), n=1, cutoff=0.6)), None)


def did_you_mean(word: str, known: Iterable[str]) -> str:
    """Return ` (did you mean 'x'?)`, or an empty string if no known word is close."""
    close = nearest(word, known)
    return f" (did you mean {close!r}?)" if close is not None else ""
