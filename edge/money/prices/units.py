"""Read a response's billable usage, in the units for which the `genai-prices` package has prices.

The package's extractors know each vendor's usage report. Their counts nest: `input_audio_tokens` is a part
of `input_tokens`, for example. This module chooses the extractor, and adds what vendors bill but the package
does not read: transcriptions, the tool calls in a response's output, and the service tier.

The totals of tokens come from `edge.money.tokens.token_usage` alone. An extractor only says what they
consist of.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from edge.config.params import TIER_PARAMS
from grid.contract.listings import Listing

type Units = dict[str, float]
"""Usage counts by `genai-prices` unit name, such as `input_tokens` or `web_searches`."""

type Tier = dict[str, str]
"""The fields that choose among a model's prices, such as `{"service_tier": "flex"}`."""

TOOL_CALLS: Final = {
    "web_search_call": "web_searches",
    "file_search_call": "storage_searches",
    "code_interpreter_call": "code_executions",
    "image_generation_call": "generated_images",  # the package has no such unit, so it stays unpriced
}
"""Maps each type of billed tool call in a Responses API output to its pricing unit."""

# By the end of a path: the package's name for that format, and the vendor who defined it.
_FORMATS: Final = {
    b"/completions": ("chat", "openai"),
    b"/responses": ("responses", "openai"),
    b"/compact": ("responses", "openai"),
    b"/messages": ("anthropic", "anthropic"),
    b"/embeddings": ("embeddings", "openai"),
    b"/generations": ("images", "openai"),
    b"/edits": ("images", "openai"),
}
_MAX_COUNT: Final = 10**9


class _OutputItem(msgspec.Struct):
    """One entry of the `output` list in a Responses API response, such as a web search call."""

    type: str = ""
    action: Any = None


class _Answer(msgspec.Struct):
    """The fields of a JSON response body or stream event that affect the request's cost."""

    usage: dict[str, Any] | None = None
    service_tier: Any = None
    duration: Any = None
    output: list[_OutputItem] | None = None
    response: _Answer | str | None = None
    message: _Answer | str | None = None


_DECODE: Final = msgspec.json.Decoder(_Answer).decode


@dataclass(slots=True)
class UsageReport:
    """The billable usage and the service tier that an API reported for one response.

    Attributes:
        units: The usage counts that the API reported, by unit.
        tier: The service tier in which the API served the request; empty if it did not say.
    """

    units: Units = field(default_factory=dict)
    tier: Tier = field(default_factory=dict)


def read_report(texts: Iterable[bytes], path: bytes, listing: Listing | None) -> UsageReport:
    """Return the billable usage counts and the service tier that a response to *path* reports.

    Args:
        texts: The JSON body, or a stream's events that have usage. A later one updates an earlier one.
        listing: The model's entry in `genai-prices`. Without one, that package is not loaded, and only the
            tier, the tool calls and the audio counts are read.
    """
    report = UsageReport()
    usage: dict[str, Any] = {}
    for answer in _answers(texts):
        usage.update({name: value for name, value in (answer.usage or {}).items() if value is not None})
        if answer.service_tier is not None:
            usage["service_tier"] = answer.service_tier
        if answer.duration is not None:
            usage.setdefault("seconds", answer.duration)
        report.units = _count_tool_calls(answer.output or ())
    report.tier = {name: usage[name] for name in TIER_PARAMS if isinstance(usage.get(name), str)}
    further = {"web_searches": _member(usage.get("server_tool_use"), "web_search_requests")}
    if b"/audio/" in path:
        further["input_audio_tokens"] = _member(usage.get("input_token_details"), "audio_tokens")
        further["input_audio_seconds"] = usage.get("seconds")
    if listing is not None:
        further |= _extract(usage, path, listing)
    for unit, count in further.items():
        if isinstance(count, int | float) and 0 < count <= _MAX_COUNT:
            report.units[unit] = count
    return report


def within_totals(units: Units, totals: Units) -> Units:
    """Return the usage counts *units* merged with the token *totals*, which take precedence.

    Each detailed token count, such as that of audio tokens, is capped at the input or output total.
    """
    fitted: Units = {}
    for unit, count in units.items():
        if not unit.endswith("_tokens"):
            fitted[unit] = count
        elif unit.startswith("output_"):
            fitted[unit] = min(count, totals["output_tokens"])
        else:
            fitted[unit] = min(count, totals["input_tokens"])
    return fitted | totals


def _answers(texts: Iterable[bytes]) -> Iterator[_Answer]:
    """Decode each text that can be decoded, and unwrap the response or message in an event."""
    for text in texts:
        try:
            answer = _DECODE(text)
        except ValueError, RecursionError:
            continue
        inner = answer.response or answer.message
        yield inner if answer.usage is None and isinstance(inner, _Answer) else answer


def _count_tool_calls(output: Iterable[_OutputItem]) -> Units:
    """Count the billed calls of hosted tools. Reading a page that a search has found has no fee."""
    units: Units = {}
    for item in output:
        unit = TOOL_CALLS.get(item.type)
        if unit is not None and _member(item.action, "type") not in ("open_page", "find_in_page"):
            units[unit] = units.get(unit, 0) + 1
    return units


def _extract(usage: dict[str, Any], path: bytes, listing: Listing) -> Units:
    """Convert a response's *usage* object into counts by pricing unit, using `genai-prices`.

    The vendor's own extractor is tried first, and then that of the vendor who defined the API at *path*. The
    result is empty if the path is unknown or no extractor can read the object.
    """
    from genai_prices.data_snapshot import get_snapshot

    known_format = _FORMATS.get(path[path.rfind(b"/") :])
    if known_format is None:
        return {}
    flavor, author = known_format
    for provider in (listing.provider, get_snapshot().find_provider(None, author, None)):
        for name in (flavor, "default"):
            with suppress(ValueError):
                return vars(provider.extract_usage({"usage": usage}, api_flavor=name)[1])
    return {}


def _member(value: object, name: str) -> object:
    """Return a member of a JSON object; None if it is absent, or *value* is no object."""
    return value.get(name) if isinstance(value, dict) else None
