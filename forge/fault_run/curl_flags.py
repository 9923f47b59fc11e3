"""Parse the curl-style flags that set the method, headers and body of the sweep's `--url` request."""

import os
import re
import sys
from collections.abc import Iterator, Sequence
from dataclasses import field
from pathlib import Path

from forge.errors import UsageError
from forge.text import text_of
from praxis_frozen import Frozen

_WORD = r"[!#$%&'*+.^_`|~0-9A-Za-z-]+"
_HEADER = re.compile(rf"({_WORD})(?::[ \t]*([^\x00-\x08\x0a-\x1f\x7f]*?)[ \t]*|;)")
_FORM = b"application/x-www-form-urlencoded"


class RequestShape(Frozen):
    """The method, headers, body and TLS verification of the sweep's request.

    Attributes:
        removed: The names of the HTTP client's default headers to leave out, as with curl's `-H 'Name:'`.
    """

    method: str = "GET"
    headers: tuple[tuple[bytes, bytes], ...] = field(default=(), repr=False)
    removed: tuple[str, ...] = ()
    body: bytes | None = field(default=None, repr=False)
    is_verified: bool = True


PLAIN_GET = RequestShape()


def request_shape(
    method: str | None, headers: Sequence[str], data: Sequence[str], binary: Sequence[str], *, insecure: bool
) -> RequestShape:
    """Turn curl's `-X`, `-H`, `-d`, `--data-binary` and `-k` into the sweep's request.

    Raises UsageError FG0941, which quotes no header and no body, because they may hold a secret.
    """
    if method is not None and not re.fullmatch(_WORD, method):
        raise _unusable("--request is not an HTTP method", "write one such as POST or PUT")
    parts = [*map(_form_data, data), *map(_content, binary)]
    sent = []
    removed = []
    for number, line in enumerate(_header_lines(headers), 1):
        header = _HEADER.fullmatch(line)
        if header is None:
            raise _unusable(f"header {number} is not valid", "write it on one line, as -H 'Name: value'")
        # As in curl, `-H 'Name:'` removes a default header, and `-H 'Name;'` sends one with an empty value.
        if header[2] == "":
            removed.append(header[1].lower())
        else:
            sent.append((header[1].encode(), os.fsencode(header[2] or "")))
    named = {name.decode().lower() for name, _ in sent}.union(removed)
    if parts and "content-type" not in named:
        sent.append((b"Content-Type", _FORM))
    body = b"&".join(parts) if parts else None
    return RequestShape(
        method or ("POST" if parts else "GET"), tuple(sent), tuple(removed), body, not insecure
    )


def _form_data(value: str) -> bytes:
    """Return the body of one `--data` flag. As in curl, a file's line endings are removed."""
    content = _content(value)
    return re.sub(rb"[\r\n]", b"", content) if _is_file(value) else content


def _header_lines(headers: Sequence[str]) -> Iterator[str]:
    for header in headers:
        if _is_file(header):
            lines = re.split(r"\r\n?|\n", text_of(_content(header), "surrogateescape"))
            yield from (line for line in lines if line.strip())
        else:
            yield header


def _is_file(value: str) -> bool:
    return value.startswith("@")


def _content(value: str) -> bytes:
    """Return a flag's value, or the bytes of the file that `@FILE` names. `@-` is standard input."""
    if not _is_file(value):
        return os.fsencode(value)
    try:
        return sys.stdin.buffer.read() if value == "@-" else Path(value[1:]).read_bytes()
    except OSError as error:
        raise _unusable(f"cannot read {value[1:]}: {error.strerror}", "after @, name a file") from None


def _unusable(what: str, hint: str) -> UsageError:
    return UsageError("FG0941", what, hint=hint, changed=False)
