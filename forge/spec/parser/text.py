"""Decode a configuration file, checking its size, encoding and control characters."""

import re

from forge.errors import Place
from forge.spec.problems import ConfigErrors, Problem, Severity
from forge.spec.redaction.excerpts import unparsed_excerpt
from forge.text import text_of

MAX_BYTES = 4 * 1024 * 1024
"""The maximum size of a configuration file. A file of a thousand services has under 1 MiB."""

_UNREADABLE = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028\u2029\ufeff\ud800-\udfff\ufffe\uffff]")
_BREAK = re.compile(r"\r\n|\n|\r")


def lines_of(text: str) -> tuple[str, ...]:
    """Split text at YAML line breaks."""
    return tuple(_BREAK.split(text))


def decode(data: bytes, file: str) -> str:
    """The text of a configuration file, without a byte order mark.

    Raises ConfigErrors when it is too large, neither UTF-8 nor UTF-16, or holds characters YAML forbids.
    """
    if len(data) > MAX_BYTES:
        raise _decode_error(
            Place(file), f"the file is larger than {MAX_BYTES // 1024**2} MiB", "split the environment"
        )
    text, is_whole = _decoded(data)
    if not is_whole:
        raise _decode_error(_end_of(text, file), "a byte here is not UTF-8", "save the file as UTF-8")
    found = _UNREADABLE.search(text)
    if found:
        place = _end_of(text[: found.start()], file)
        what = f"an invisible character (U+{ord(found[0]):04X}) is not allowed in YAML"
        raise _decode_error(
            place, what, 'delete it, or write it as an escape in double quotes: "\\u2028"', text
        )
    return text


def _decoded(data: bytes) -> tuple[str, bool]:
    """Return the text up to the first invalid byte, and whether that is all of it.

    The UnicodeDecodeError is dropped, because it holds the whole file.
    """
    try:
        return text_of(data), True
    except UnicodeDecodeError as error:
        return error.object[: error.start].decode(error.encoding), False


def _end_of(before: str, file: str) -> Place:
    lines = lines_of(before)
    return Place(file, len(lines), len(lines[-1]) + 1)


def _decode_error(place: Place, message: str, hint: str, text: str = "") -> ConfigErrors:
    shown = unparsed_excerpt(lines_of(text), place.line, place.column) if text else None
    problem = Problem("FG0101", Severity.ERROR, message, place, help=hint, excerpt=shown)
    return ConfigErrors(place.file, (problem,))
