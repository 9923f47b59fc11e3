"""HTTP framing rules beyond those of the parser, with their RFC sources.

llhttp already rejects bare CR and LF, folded lines, spaces before the colon, control characters, duplicate
lengths, a length with a transfer coding, and malformed chunks. The rest is checked here before any filter
runs. An invalid request gets an error and its connection is closed, since its end is unknown. An invalid
response becomes a 502, and its connection is never reused.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from edge.wire.faults import LocalFault
from edge.wire.header_names import HOP_BY_HOP, connection_options
from edge.wire.limits import Limits
from edge.wire.messages import Request

METHODS: Final = frozenset((b"GET", b"HEAD", b"POST", b"PUT", b"PATCH", b"DELETE", b"OPTIONS"))

_HOST: Final = re.compile(rb"(?:\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9._~%!$&'()*+;=-]{1,255})(?::[0-9]{1,5})?")
_ABSOLUTE_FORM: Final = re.compile(rb"https?://([^/?#]+)/?(.*)", re.IGNORECASE)
_MAX_LENGTH_DIGITS: Final = 18


@dataclass(frozen=True, slots=True)
class Rule:
    """One validity check on the head of an HTTP request.

    source: the RFC section that the check comes from.
    fault: the error that the client gets if the check fails.
    breaks: returns True if the request must be rejected.
    field: the rule applies only to requests with this header; None applies it to all.
    """

    source: str
    fault: LocalFault
    breaks: Callable[[Request, Limits], bool]
    field: bytes | None = None


def _is_length(value: bytes) -> bool:
    return value.isdigit() and len(value) <= _MAX_LENGTH_DIGITS


def _has_no_single_host(request: Request, _: Limits) -> bool:
    if b"host" in request.repeated:
        return True
    host = request.fields.get(b"host")
    if host is None:
        return request.minor > 0
    return not is_host(host)


_seen_hosts: Final[set[bytes]] = set()


def is_host(host: bytes) -> bool:
    """Return whether *host* is a valid Host value."""
    if host in _seen_hosts:
        return True
    if not _HOST.fullmatch(host):
        return False
    if len(_seen_hosts) < 1024:
        _seen_hosts.add(host)
    return True


def _is_not_origin_form(request: Request, _: Limits) -> bool:
    target = request.target
    if target[:1] != b"/":
        return not (target == b"*" and request.method == b"OPTIONS")
    return b"#" in target


def _does_not_end_in_chunked(request: Request, _: Limits) -> bool:
    return _codings(request)[-1] != b"chunked" or _codings(request).count(b"chunked") > 1


def _codings(request: Request) -> list[bytes]:
    return [coding.strip().lower() for coding in request.fields[b"transfer-encoding"].split(b",")]


RULES: tuple[Rule, ...] = (
    Rule(
        "RFC 9110, 15.6.6",
        LocalFault(505, "http_version_not_supported", "Only HTTP/1.1 and HTTP/1.0 are supported."),
        lambda request, _: request.minor not in (0, 1),
    ),
    Rule(
        "RFC 9110, 9.1 and 9.3.6",
        LocalFault(501, "method_not_supported", "This method is not supported."),
        lambda request, _: request.method not in METHODS,
    ),
    Rule(
        "RFC 9112, 3",
        LocalFault(414, "uri_too_long", "The request target is too long."),
        lambda request, limits: len(request.target) > limits.target_bytes,
    ),
    Rule(
        "RFC 9112, 3.2.2: a gateway is no forward proxy; an absolute target could name another host",
        LocalFault(400, "bad_target", "The request target must be a path."),
        _is_not_origin_form,
    ),
    Rule(
        "RFC 9112, 3.2",
        LocalFault(400, "bad_host", "Exactly one valid Host header is required."),
        _has_no_single_host,
    ),
    Rule(
        "RFC 6585, 5",
        LocalFault(431, "too_many_fields", "The request has too many header fields."),
        lambda request, limits: len(request.fields) > limits.fields,
    ),
    Rule(
        "RFC 9112, 6.1: faulty framing",
        LocalFault(400, "bad_framing", "Transfer-Encoding needs HTTP/1.1."),
        lambda request, _: request.minor == 0,
        field=b"transfer-encoding",
    ),
    Rule(
        "RFC 9112, 6.1 and 6.3, 3",
        LocalFault(400, "bad_framing", "Send Content-Length or Transfer-Encoding, not both."),
        lambda request, _: b"content-length" in request.fields,
        field=b"transfer-encoding",
    ),
    Rule(
        "RFC 9112, 6.3, 4: the length cannot be determined",
        LocalFault(400, "bad_framing", "The last transfer coding must be chunked, once."),
        _does_not_end_in_chunked,
        field=b"transfer-encoding",
    ),
    Rule(
        "RFC 9112, 6.1: a coding that is not understood",
        LocalFault(501, "transfer_coding_not_supported", "The only transfer coding supported is chunked."),
        lambda request, _: len(_codings(request)) > 1,
        field=b"transfer-encoding",
    ),
    Rule(
        "RFC 9112, 6.3, 5",
        LocalFault(400, "bad_framing", "Content-Length must be one number."),
        lambda request, _: (
            b"content-length" in request.repeated or not _is_length(request.fields[b"content-length"])
        ),
        field=b"content-length",
    ),
    Rule(
        "RFC 9110, 10.1.1",
        LocalFault(417, "expectation_failed", "The only expectation supported is 100-continue."),
        lambda request, _: request.minor > 0 and request.fields[b"expect"].lower() != b"100-continue",
        field=b"expect",
    ),
    Rule(
        "RFC 9110, 7.8: an h2c offer is ignored, but a WebSocket client would wait for a handshake",
        LocalFault(501, "upgrade_not_supported", "Protocol upgrades are not supported."),
        lambda request, _: request.fields[b"upgrade"].lower() != b"h2c",
        field=b"upgrade",
    ),
)


def use_origin_form(request: Request) -> None:
    """Reduce an absolute-form target to its path and query if it agrees with Host (RFC 9112, 3.2.2)."""
    match = _ABSOLUTE_FORM.fullmatch(request.target)
    if match is not None and match[1].lower() == request.fields.get(b"host", b"").lower():
        request.set_target(b"/" + match[2])


def validate_head(request: Request, limits: Limits) -> LocalFault | None:
    """Return the error for the first HTTP rule in `RULES` that the request head breaks, or None."""
    for rule in RULES:
        if (rule.field is None or rule.field in request.fields) and rule.breaks(request, limits):
            return rule.fault
    return None


def strip_framing(request: Request) -> bool:
    """Remove framing and hop-by-hop headers from a valid head, setting `host` and `declared_length`.

    Return whether the client expects 100 Continue.
    """
    fields = request.fields
    request.host = fields.pop(b"host", b"")
    length = fields.pop(b"content-length", None)
    if length is not None:
        request.declared_length = int(length)
    elif b"transfer-encoding" in fields:
        request.declared_length = -1
    expects = fields.pop(b"expect", None) is not None and request.minor > 0
    for name in (*connection_options(fields.get(b"connection", b"")), *HOP_BY_HOP):
        fields.pop(name, None)
    return expects


class BodyFraming(Enum):
    """How a response body is delimited (RFC 9112, 6.3)."""

    HEAD = auto()  # no body
    LENGTH = auto()
    LAST_CHUNK = auto()
    CLOSE = auto()


def body_framing(
    method: bytes, status: int, minor: int, length: bytes | None, coding: bytes | None
) -> BodyFraming | None:
    """Return the framing of a response to *method*, or None if it is invalid.

    length, coding: the Content-Length and Transfer-Encoding values, joined by ", " when repeated.
    """
    if length is not None and (coding is not None or not _is_length(length)):
        return None
    if coding is not None and (minor == 0 or coding.lower() != b"chunked"):
        return None
    if method == b"HEAD" or status in (204, 304):
        return BodyFraming.HEAD
    if coding is not None:
        return BodyFraming.LAST_CHUNK
    return BodyFraming.LENGTH if length is not None else BodyFraming.CLOSE
