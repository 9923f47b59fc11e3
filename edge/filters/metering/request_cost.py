"""Find the parts of a request that may be billed besides its text, such as images and hosted tools.

A JSON field counts only where the API acts on it: at the top level, as a tool's `type`, or in a part of a
message. The same name in a tool's schema, in its arguments or in text changes nothing.
"""

import io
import wave
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from edge.config.params import SEARCH_PARAMS, TIER_PARAMS
from edge.filters.metering.fields import count_of
from edge.filters.multipart import form_fields
from edge.money.prices.units import Tier
from edge.money.tokens.model_text import message_parts, text_tokens

_DENSE_BYTES_PER_TOKEN: Final = 2  # digits and base64; prose has about four
_IMAGE_TOKENS: Final = 50_000  # gpt-4o-mini's count for a large image, which is the highest
_HOSTED_CALLS: Final = 10  # the allowance for a request that does not limit them
_MAX_HOSTED_CALLS: Final = 1000
_TOKENS_PER_HOSTED_CALL: Final = 6000
_USUAL_AUDIO_BYTES_PER_S: Final = 16_000  # 128 kbit/s
_WAV_HEAD_BYTES: Final = 4096
_MAX_SETTING_BYTES: Final = 32
_STORED: Final = ("previous_response_id", "conversation", "thread", "container", "cached_content")
_HOSTED_TYPES: Final = (
    "web_", "x_search", "file_search", "code_", "mcp", "image_generation", "advisor", "openrouter:",
)  # fmt: skip
_IMAGE_TYPES: Final = ("image", "image_url", "input_image", "computer_screenshot")
_ATTACHMENTS: Final = (
    "audio", "audio_url", "document_url", "file", "file_data", "file_id", "file_url", "image", "images",
    "input_audio", "video_url",
)  # fmt: skip


@dataclass(slots=True)
class RequestCost:
    """The features of a request body that affect its price, such as media, hosted tools and service tier.

    Attributes:
        most_prompt_tokens: A generous upper bound on the tokens of its text, images and hosted tool results.
        may_fill_context: True if the request has input of unknown size, such as a file or stored turns.
        has_media: True if the request has input, such as images, that may be priced differently from text.
        wants_audio: True if the request asks a chat model for a spoken answer.
        hosted_calls: How often the API may run a tool of its own, such as a web search.
        tier: The service tier that the request asks for.
        choices: The answers or images that are generated for each prompt.
        characters: The length of the text to be spoken.
        upload_bytes: The size of the request's multipart form.
        audio_seconds: The length of the uploaded recording: exact for WAV, and otherwise estimated from its
            size.
    """

    most_prompt_tokens: int = 0
    may_fill_context: bool = False
    has_media: bool = False
    wants_audio: bool = False
    hosted_calls: int = 0
    tier: Tier = field(default_factory=dict)
    choices: int = 1
    characters: int = 0
    upload_bytes: int = 0
    audio_seconds: float = 0.0


def read_json_cost(request: Mapping[str, object], body_bytes: int) -> RequestCost:
    """Return the billable features of a decoded JSON request, whose body has *body_bytes* bytes."""
    cost = RequestCost(hosted_calls=_hosted_calls(request))
    cost.choices = max(1, count_of(request.get("n")), count_of(request.get("best_of")))
    for name in TIER_PARAMS:
        value = request.get(name)
        if isinstance(value, str):
            cost.tier[name] = value[:_MAX_SETTING_BYTES]
    spoken = request.get("input")
    if isinstance(spoken, str):
        cost.characters = len(spoken)
    cost.wants_audio = "audio" in _list(request.get("modalities"))

    images = len(_list(request.get("images")))
    text_bytes = body_bytes
    for part in message_parts([request.get(name) for name in ("system", "messages", "input")]):
        if part.get("type") in _IMAGE_TYPES or part.get("image_url"):
            images += 1
            text_bytes -= _image_bytes(part)
        elif _is_attachment(part):
            cost.may_fill_context = True
    is_stored = isinstance(request.get("prompt"), dict) or any(request.get(name) for name in _STORED)
    cost.may_fill_context |= is_stored
    cost.has_media = images > 0 or cost.may_fill_context

    # A reranker reads the query again with each document.
    text_bytes += text_tokens(request.get("query"), 1) * len(_list(request.get("documents")))
    added_tokens = images * _IMAGE_TOKENS + cost.hosted_calls * _TOKENS_PER_HOSTED_CALL
    cost.most_prompt_tokens = text_bytes // _DENSE_BYTES_PER_TOKEN + added_tokens
    return cost


def read_form_cost(content_type: bytes, body: bytes | bytearray) -> RequestCost:
    """Return the billable features of a multipart upload of a recording, or of images to edit."""
    cost = RequestCost(has_media=True, upload_bytes=len(body))
    try:
        fields = list(form_fields(content_type, body))
    except ValueError:
        cost.may_fill_context = True
        return cost
    for name, position in fields:
        value = memoryview(body)[position]
        if name == "file":
            cost.audio_seconds += _audio_seconds(value)
        elif name.startswith(("image", "mask")):
            cost.most_prompt_tokens += _IMAGE_TOKENS
        elif name == "n" and len(value) <= _MAX_SETTING_BYTES and bytes(value).isdigit():
            cost.choices = max(cost.choices, int(bytes(value)))
        else:
            cost.most_prompt_tokens += len(value) // _DENSE_BYTES_PER_TOKEN
    return cost


def _hosted_calls(request: Mapping[str, object]) -> int:
    """Return how many calls of hosted tools, such as web search, to reserve money for.

    Each hosted tool counts as ten calls, or as its `max_uses` if that is higher. A higher `max_tool_calls`
    raises the total, which is capped at 1,000.
    """
    calls = 0
    if any(request.get(name) not in (None, []) for name in SEARCH_PARAMS):
        calls = _HOSTED_CALLS
    for tool in _list(request.get("tools")):
        if isinstance(tool, dict) and str(tool.get("type")).startswith(_HOSTED_TYPES):
            calls += max(count_of(tool.get("max_uses")), _HOSTED_CALLS)
    if calls:
        calls = max(calls, count_of(request.get("max_tool_calls")))
    return min(calls, _MAX_HOSTED_CALLS)


def _is_attachment(part: Mapping[str, object]) -> bool:
    """Return whether a part of a message brings input whose size in tokens cannot be seen."""
    is_bare_reference = len(part) == 1 and "id" in part
    if is_bare_reference or part.get("type") in ("item_reference", "document"):
        return True
    return any(part[name] for name in part.keys() & _ATTACHMENTS)


def _image_bytes(part: Mapping[str, object]) -> int:
    """Return the length of the data or URL in a message's image *part*, to exclude it from the text size."""
    image = part.get("image_url") or part.get("source")
    if isinstance(image, dict):
        image = image.get("url") or image.get("data")
    return len(image) if isinstance(image, str) else 0


def _audio_seconds(recording: memoryview) -> float:
    try:
        with wave.open(io.BytesIO(recording[:_WAV_HEAD_BYTES])) as wav:
            bytes_per_s = wav.getframerate() * wav.getnchannels() * wav.getsampwidth()
    except wave.Error, EOFError, RuntimeError:
        bytes_per_s = 0
    return len(recording) / (bytes_per_s or _USUAL_AUDIO_BYTES_PER_S)


def _list(value: object) -> list[object]:
    return value if isinstance(value, list) else []
