"""Decode the fields of response bodies and stream events that report token usage or an error.

This module is separate from `token_usage`, because mypyc cannot compile a Struct.
"""

import json
from typing import Annotated, Final

import msgspec

from edge.money.tokens.usage_scanner import UsageScanner

_Count = Annotated[int, msgspec.Meta(ge=0, le=10**9)] | None
_MAX_USD: Final = 1e6
_TICKS_PER_USD: Final = 10**10
_FAILURE_TYPES: Final = ("error", "response.failed")


class CacheWrites(msgspec.Struct, gc=False):
    """Counts of tokens written to a long-lived prompt cache, under Anthropic's and OpenAI's names.

    Such writes have a higher price than ordinary cache writes.
    """

    ephemeral_1h_input_tokens: _Count = None
    ttl_12h_tokens: _Count = None


class Details(msgspec.Struct, gc=False):
    """OpenAI's `prompt_tokens_details`: the cached parts of a prompt, which its token count includes."""

    cached_tokens: _Count = None
    cache_read_input_tokens: object = None  # Perplexity
    cache_write_tokens: _Count = None
    cache_write_tokens_details: CacheWrites | None = None


class Usage(msgspec.Struct, gc=False):
    """The `usage` object of a model API's response, with the field names of all supported vendors.

    It also represents one entry of Anthropic's `usage.iterations`, which has a `type`.
    """

    prompt_tokens: _Count = None
    completion_tokens: _Count = None
    total_tokens: _Count = None
    prompt_tokens_details: Details | None = None
    input_tokens: _Count = None
    output_tokens: _Count = None
    input_tokens_details: Details | None = None
    cache_read_input_tokens: _Count = None
    cache_creation_input_tokens: _Count = None
    cache_creation: CacheWrites | None = None
    prompt_cache_hit_tokens: _Count = None  # DeepSeek
    # Any type is taken, so that a member in an unknown form does not hide the tokens.
    cached_tokens: object = None
    completion_tokens_details: object = None
    reasoning_tokens: object = None
    citation_tokens: object = None  # Perplexity
    num_search_queries: object = None  # Perplexity
    estimated_cost: object = None  # DeepInfra
    cost: object = None
    cost_in_usd_ticks: object = None  # xAI
    cost_details: object = None
    is_byok: object = None
    iterations: list[Usage] | None = None
    type: str | None = None


class Nested(msgspec.Struct, gc=False):
    """The object inside a stream event that holds its `usage`.

    This is `response` in a Responses API event, or `message` in Anthropic's `message_start` event.
    """

    usage: Usage | None = None


class Body(msgspec.Struct, gc=False):
    usage: Usage | None = None
    response: Nested | str | None = None
    message: Nested | str | None = None


class Choice(msgspec.Struct, gc=False):
    delta: object = None
    text: object = None
    finish_reason: object = None


class Event(Body, gc=False):
    type: str | None = None
    choices: list[Choice] | None = None
    delta: object = None
    content: object = None  # in llama.cpp's own API
    item: object = None  # the part of an answer that begins or ends, in the Responses API
    content_block: object = None  # the part that begins, in Anthropic's API


INVALID: Final = (ValueError, msgspec.DecodeError, RecursionError)
_BODY: Final = msgspec.json.Decoder(Body, strict=False).decode
_EVENT: Final = msgspec.json.Decoder(Event, strict=False).decode
_USAGE: Final = msgspec.json.Decoder(Usage, strict=False).decode


def read_body(text: bytes) -> Usage | None:
    """Return the usage in a response body, also if the body is cut short or is not strict JSON."""
    try:
        return usage_of(_BODY(text))
    except INVALID:
        return _scan(text)


def read_event(text: bytes) -> Event:
    """Decode a stream event, with more lenient parsers as a fallback.

    A client can cause JSON that msgspec rejects: lone surrogates, -Infinity or deep nesting.
    """
    try:
        return _EVENT(text)
    except INVALID:
        pass
    try:
        return msgspec.convert(read_json(text), Event, strict=False)
    except INVALID:
        return Event(_scan(text))


def read_json(text: bytes | bytearray) -> object:
    """Decode JSON, tolerating invalid UTF-8, control characters and NaN, as model servers may.

    Raises one of the exceptions in INVALID if the text still cannot be parsed.
    """
    try:
        return msgspec.json.decode(text)
    except INVALID:
        return json.loads(text.decode(errors="replace"), strict=False)


def error_of(text: bytes) -> bytes:
    """Return the error that a JSON body or event reports, as JSON text; empty if it reports none.

    Only the structure counts, such as an `error` member, so generated or echoed text cannot pass for an
    error.
    """
    try:
        value = read_json(text)
    except INVALID:
        return b""
    if isinstance(value, list) and value:  # Gemini wraps its errors
        value = value[-1]
    if not isinstance(value, dict):
        return b""
    response, choices = value.get("response"), value.get("choices")
    errors = [value.get("error")]
    if isinstance(response, dict):
        errors.append(response.get("error"))
    is_failure = value.get("type") in _FAILURE_TYPES or value.get("object") == "error"
    for choice in choices if isinstance(choices, list) else ():
        if isinstance(choice, dict):
            errors.append(choice.get("error"))
            is_failure = is_failure or choice.get("finish_reason") == "error"
    error = next(filter(None, errors), None)
    if error is None and not is_failure:
        return b""
    details = {name: value[name] for name in ("type", "code", "message") if name in value}
    return json.dumps({"error": error, **details}).encode()


def usage_of(body: Body) -> Usage | None:
    nested = body.response or body.message
    return body.usage or (nested.usage if isinstance(nested, Nested) else None)


def reported_usd(usage: Usage) -> float | None:
    """Return the USD cost that the API reports in *usage*, or None if it is missing or invalid.

    OpenRouter, Perplexity, DeepInfra and xAI report one. With the customer's own key at OpenRouter, the
    result is the sum of its fee and the upstream's cost, and None if the latter is missing.
    """
    ticks = usage.cost_in_usd_ticks
    if usage.cost is None and ticks is not None:
        return _usd(ticks, _TICKS_PER_USD)
    if usage.cost is None:
        return _usd(usage.estimated_cost)
    cost = _usd(usage.cost.get("total_cost") if isinstance(usage.cost, dict) else usage.cost)
    if cost is None or usage.is_byok is not True:
        return cost
    # With the customer's own key, OpenRouter's cost is only its fee.
    details = usage.cost_details if isinstance(usage.cost_details, dict) else {}
    inference = _usd(details.get("upstream_inference_cost"))
    return None if inference is None else cost + inference


def _usd(value: object, per_usd: int = 1) -> float | None:
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return value / per_usd if 0 <= value <= _MAX_USD * per_usd else None


def scanned_usage(scanner: UsageScanner) -> Usage | None:
    try:
        return _USAGE(scanner.found)
    except INVALID:
        return None


def _scan(text: bytes) -> Usage | None:
    scanner = UsageScanner()
    scanner.feed(text)
    return scanned_usage(scanner)
