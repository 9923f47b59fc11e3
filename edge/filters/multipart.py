"""Locate a text field in a multipart/form-data body (RFC 7578).

Form libraries tolerate preambles, bare LF, folded headers and encoded names, each in its own way. The backend
must read the model that was authorized, so only the plain form that clients send is accepted here.
"""

import re
from collections.abc import Iterator

_MAX_PARTS = 1000
_MAX_PART_HEAD = 4096  # bytes
_CHARSET = rb"(?:; ?charset=(?:utf-8|us-ascii|iso-8859-1))?"
_CONTENT_TYPE = re.compile(
    rb'multipart/form-data%b; ?boundary=("?)([\w+./:=-]{1,70})\1%b' % (_CHARSET, _CHARSET), re.IGNORECASE
)
_HEADER = re.compile(rb"([A-Za-z0-9-]+): ?([^\x00-\x1f]*)")
_DISPOSITION = re.compile(
    rb"""form-data; ?name=("?)([\w.\[\]-]+)\1"""
    rb"""((?:; ?filename\*?=(?:"(?![^"]*name\W*=)[^"\\]*"|[\w.%'-]+))*)""",
    re.IGNORECASE,
)
_TEXT = re.compile(rb"text/plain" + _CHARSET, re.IGNORECASE)
_MALFORMED = "The multipart form is malformed or ambiguous"
type _Part = tuple[re.Match[bytes], dict[bytes, bytes], slice]


def is_multipart(content_type: bytes) -> bool:
    return b"multipart/" in content_type.lower()


def find_field(content_type: bytes, body: bytes | bytearray, name: str) -> slice | None:
    """Return the slice of a multipart *body* that holds the text field *name*, or None if it is absent.

    Raises ValueError if the form is malformed, or if the field is repeated, spelled differently or not plain
    text.
    """
    found = None
    for disposition, headers, value in _parts(content_type, body):
        given = disposition[2].decode()
        if _fold(given) != _fold(name):
            continue
        if found is not None or given != name:
            raise ValueError(f"'{name}' must appear once, in exactly this spelling")
        is_encoded = headers.get(b"content-transfer-encoding", b"8bit") not in (b"7bit", b"8bit", b"binary")
        if disposition[3] or is_encoded or not _TEXT.fullmatch(headers.get(b"content-type", b"text/plain")):
            raise ValueError(f"'{name}' must be a plain text field")
        found = value
    return found


def form_fields(content_type: bytes, body: bytes | bytearray) -> Iterator[tuple[str, slice]]:
    """Yield the name of each field or file, with the position of its value. Raises ValueError."""
    for disposition, _, value in _parts(content_type, body):
        yield disposition[2].decode(), value


def _fold(name: str) -> str:
    return re.sub(r"[\W_]", "", name.lstrip("[").partition("[")[0].lower())


def _parts(content_type: bytes, body: bytes | bytearray) -> Iterator[_Part]:
    """Yield each part of a multipart form: its Content-Disposition, its headers and its slice of *body*.

    Raises ValueError if the form is malformed, which includes a boundary string inside a part's content.
    """
    match = _CONTENT_TYPE.fullmatch(content_type)
    if match is None or content_type.lower().count(b"boundary=") > 1 or not body.startswith(b"--" + match[2]):
        raise ValueError(_MALFORMED)
    delimiter = b"--" + match[2]
    start = len(delimiter)
    for _ in range(_MAX_PARTS):
        if body[start : start + 5] in (b"--", b"--\r\n"):
            return
        end = body.find(delimiter, start) - 2
        head_end = body.find(b"\r\n\r\n", start, min(end, start + _MAX_PART_HEAD))
        if (
            end < 0
            or head_end < 0
            or not body.startswith(b"\r\n", start)
            or not body.startswith(b"\r\n", end)
        ):
            break
        lines = bytes(body[start + 2 : head_end]).split(b"\r\n")
        headers = {header[1].lower(): header[2] for header in map(_HEADER.fullmatch, lines) if header}
        disposition = _DISPOSITION.fullmatch(headers.get(b"content-disposition", b""))
        if len(headers) != len(lines) or disposition is None:
            break
        yield disposition, headers, slice(head_end + 4, end)
        start = end + 2 + len(delimiter)
    raise ValueError(_MALFORMED)
