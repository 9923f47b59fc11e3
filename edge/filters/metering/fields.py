"""Read the request fields that determine token use, and add or remove `stream_options.include_usage`."""

from typing import Final

import msgspec

from edge.config.params import OUTPUT_LIMITS
from edge.filters.json_object import Members, encoded, read_members
from edge.filters.json_size import without_long_strings
from edge.money.tokens.model_text import text_tokens
from edge.money.tokens.usage_fields import INVALID, read_json

_CHOICES: Final = ("n", "n_cmpl")  # the second is llama.cpp's own name
_TRUE: Final = ("true", "1", "1.0", "yes", "on", "t", "y")  # as pydantic, and so vLLM, reads a boolean
_MAX_CONTAINERS: Final = 100_000  # decoding more would stall the other requests
_MAX_COUNT: Final = 10**9
_MAX_SETTING_BYTES: Final = 32
_MAX_COMMAS: Final = 500_000

type Decoded = tuple[dict[str, object], bool]
"""A request's decoded top-level JSON members, and whether all of them were decoded."""


def read_request(
    decoded: Decoded, body: bytes | bytearray, bytes_per_token: int
) -> tuple[bool, int, int, int, int]:
    """Return (streams, estimated input tokens, output limit, prompts, choices) for a request.

    The output limit is 0 if the request sets none. The last two are the number of prompts, and of answers to
    each prompt.
    """
    request, is_whole = decoded
    if is_whole:
        prompt, given = text_tokens(request, bytes_per_token), request.get("prompt")
        prompts = len(given) if isinstance(given, list) and given and not isinstance(given[0], int) else 1
    else:
        prompt = -(-len(body) // bytes_per_token)
        prompts = 2 if bytes(_members(body).get("prompt", b""))[:1] == b"[" else 1  # too many to count
    stream, limit = request.get("stream"), max([count_of(request.get(name)) for name in OUTPUT_LIMITS])
    streams = stream is True or (isinstance(stream, str | int | float) and str(stream).lower() in _TRUE)
    return streams, prompt, limit, prompts, max([count_of(request.get(name)) for name in _CHOICES]) or 1


def decode_request(body: bytes | bytearray) -> Decoded:
    """Decode a JSON request body, and return its members and whether they are complete.

    If the body has too many elements to decode quickly, or is invalid, only its short members are returned.
    """
    request = None if _is_dense(body) else _decoded(body)
    if isinstance(request, dict):
        return request, True
    short = {name: raw for name, raw in _members(body).items() if len(raw) <= _MAX_SETTING_BYTES}
    return {name: _decoded(bytes(raw)) for name, raw in short.items()}, False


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


def without_usage(body: bytes | bytearray) -> bytes:
    """Return a JSON request *body* without `stream_options.include_usage`. Other stream options stay."""
    members = _members(body)
    options = _members(members.get("stream_options", b"{}"))
    options.pop("include_usage", None)
    members.pop("stream_options", None)
    if options:
        members["stream_options"] = msgspec.Raw(msgspec.json.encode(options))
    return msgspec.json.encode(members)


def member_names(body: bytes | bytearray) -> frozenset[str]:
    """Return the names at the top level of the JSON object in *body*."""
    return frozenset(_members(body))


def _is_dense(body: bytes | bytearray) -> bool:
    if len(body) <= 2 * _MAX_CONTAINERS:
        return False
    text = without_long_strings(body) or body
    return text.count(b"[") + text.count(b"{") > _MAX_CONTAINERS or text.count(b",") > _MAX_COMMAS


def count_of(value: object) -> int:
    """Return *value*, capped at 10**9, if it is a positive integer, or else 0.

    Validation is the provider's job.
    """
    return min(value, _MAX_COUNT) if type(value) is int and value > 0 else 0


def _decoded(text: bytes | bytearray) -> object:
    try:
        return read_json(text)
    except INVALID:
        return None


def _members(text: bytes | bytearray | msgspec.Raw) -> Members:
    try:
        return read_members(text)
    except INVALID:
        return {}
