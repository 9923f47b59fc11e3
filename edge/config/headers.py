"""Validate configured header names and values, rejecting any that could break message framing."""

import re
from typing import Annotated

from pydantic import AfterValidator, Field

from edge.config.strict import StrictModel

_TOKEN = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")
_VALUE = re.compile(r"[^\x00-\x08\x0a-\x1f\x7f]*")

# The engine writes these itself or strips them as hop-by-hop (RFC 9110, 7.6.1).
RESERVED_HEADERS = frozenset(
    (
        "connection",
        "content-length",
        "host",
        "keep-alive",
        "proxy-connection",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    )
)


def _name(text: str) -> str:
    if not _TOKEN.fullmatch(text):
        raise ValueError(f"{text!r} is not a header name")
    if text.lower() in RESERVED_HEADERS:
        raise ValueError(f"{text!r} is reserved: only the gateway sets this header")
    return text


def _value(text: str) -> str:
    if not _VALUE.fullmatch(text):
        raise ValueError("a header value must not contain control characters")
    return text


HeaderName = Annotated[str, Field(max_length=128), AfterValidator(_name)]
HeaderValue = Annotated[str, Field(max_length=8192), AfterValidator(_value)]


def _check_matchable(fields: dict[str, str]) -> dict[str, str]:
    for name in fields:
        if not _TOKEN.fullmatch(name):
            raise ValueError(f"{name!r} is not a header name")
        if name.lower() in RESERVED_HEADERS or "_" in name:
            raise ValueError(f"{name!r} can never match: the gateway strips this header first")
    return fields


HeaderMatches = Annotated[dict[str, str], AfterValidator(_check_matchable)]
"""The type of a setting that matches headers: each header name with the exact value it must have."""


class HeaderField(StrictModel):
    """An HTTP header.

    name: the header's name, in any letter case.
    value: the header's value.
    """

    name: HeaderName
    value: HeaderValue

    @property
    def pair(self) -> tuple[bytes, bytes]:
        return self.name.lower().encode(), self.value.encode()


API_HEADERS = (
    "accept",
    "anthropic-beta",
    "anthropic-version",
    "content-type",
    "idempotency-key",
    "openai-beta",
    "user-agent",
    "x-request-id",
)
"""The client headers that are forwarded to a third-party API, unless more are configured."""
