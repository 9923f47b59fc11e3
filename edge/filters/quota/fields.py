"""Decode the few fields of requests and stream events that token counts depend on."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from edge.filters.json_object import Members, encoded, read_members

_Count = Annotated[int, msgspec.Meta(ge=0, le=10**9)] | None


class _Usage(msgspec.Struct):
    prompt_tokens: _Count = None
    completion_tokens: _Count = None
    input_tokens: _Count = None
    output_tokens: _Count = None


class _Nested(msgspec.Struct):
    usage: _Usage | None = None


class _Event(msgspec.Struct):
    usage: _Usage | None = None
    response: _Nested | None = None
    message: _Nested | None = None
    choices: list[msgspec.Raw] | None = None


class _Request(msgspec.Struct):
    """Any type is accepted, since validation is the provider's job."""

    stream: object = None
    n: object = None
    max_tokens: object = None
    max_completion_tokens: object = None
    max_output_tokens: object = None


_EVENT: Final = msgspec.json.Decoder(_Event).decode
_REQUEST: Final = msgspec.json.Decoder(_Request).decode
_INVALID: Final = (ValueError, msgspec.DecodeError, RecursionError)


def read_request(body: bytes | bytearray) -> tuple[bool, int, int]:
    """Return whether a request streams, its output limit (0 if it has none) and its number of choices."""
    try:
        request = _REQUEST(body)
    except _INVALID:
        request = _read_leniently(body)
    limit = 0
    for value in (request.max_tokens, request.max_completion_tokens, request.max_output_tokens):
        if type(value) is int and value > limit:
            limit = value
    return request.stream is True, limit, request.n if type(request.n) is int and request.n > 1 else 1


def with_usage(body: bytes | bytearray) -> bytes | None:
    """Return *body* with `stream_options.include_usage`; None if it has that or cannot be rewritten."""
    members = _members(body)
    options = _members(members.get("stream_options", b"{}"))
    if not members or bytes(options.get("include_usage", b"")) == b"true":
        return None
    try:
        asked = msgspec.Raw(msgspec.json.encode({**options, "include_usage": encoded(value=True)}))
        return msgspec.json.encode({**members, "stream_options": asked})
    except UnicodeError:  # a key with a lone surrogate
        return None


def read_usage(data: bytes) -> tuple[int, int, bool] | None:
    """Return an event's prompt and output tokens, 0 where absent, and whether it also has choices."""
    try:
        event = _EVENT(data)
    except _INVALID:
        return None
    usage = (event.response or event.message or event).usage
    if usage is None:
        return None
    prompt, output = usage.prompt_tokens or usage.input_tokens, usage.completion_tokens or usage.output_tokens
    return prompt or 0, output or 0, bool(event.choices)


def _read_leniently(body: bytes | bytearray) -> _Request:
    """Read a body that msgspec rejects but a provider may accept, such as one with a lone surrogate."""
    wanted = {name: raw for name, raw in _members(body).items() if name in _Request.__struct_fields__}
    try:
        return _REQUEST(msgspec.json.encode(wanted))
    except _INVALID:
        return _Request()


def _members(text: bytes | bytearray | msgspec.Raw) -> Members:
    try:
        return read_members(text)
    except _INVALID:
        return {}
