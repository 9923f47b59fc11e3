"""Header names and values as people write them: what would break a message's framing is refused."""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import AfterValidator, Field

from edge.config.strict import Strict

_TOKEN = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")
_VALUE = re.compile(r"[^\x00-\x08\x0a-\x1f\x7f]*")

# The engine writes these itself, or takes them out because they concern one connection only (RFC 9110,
# 7.6.1).
ENGINE_OWN = frozenset(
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
    if text.lower() in ENGINE_OWN:
        raise ValueError(f"{text!r} is written by the gateway alone")
    return text


def _value(text: str) -> str:
    if not _VALUE.fullmatch(text):
        raise ValueError("a header value cannot hold control characters")
    return text


HeaderName = Annotated[str, Field(max_length=128), AfterValidator(_name)]
HeaderValue = Annotated[str, Field(max_length=8192), AfterValidator(_value)]


def _matched(fields: dict[str, str]) -> dict[str, str]:
    for name in fields:
        if not _TOKEN.fullmatch(name):
            raise ValueError(f"{name!r} is not a header name")
        if name.lower() in ENGINE_OWN or "_" in name:
            raise ValueError(f"{name!r} can match nothing: the gateway takes it off first")
    return fields


Matched = Annotated[dict[str, str], AfterValidator(_matched)]
"""Header name -> the exact value it must have."""


class HeaderField(Strict):
    name: HeaderName
    value: HeaderValue

    @property
    def pair(self) -> tuple[bytes, bytes]:
        return self.name.lower().encode(), self.value.encode()
