"""Estimate the tokens of the text that a model read or generated.

Media is recognised by its place in a message, never by how it looks, so text cannot pass for an image.
"""

from typing import Final

from edge.money.tokens.usage_fields import Event

# Members that hold messages or their parts. In any other, such as a tool's schema, everything is text.
_PARTS: Final = frozenset((
    "audio", "choices", "content", "function", "function_call", "input", "message", "messages", "output",
    "outputs", "prompt", "reasoning_details", "source", "summary", "system", "thinking", "tool_calls",
    "variables",
))  # fmt: skip
_MEDIA: Final = frozenset((
    "audio_url", "data", "encrypted_content", "file", "file_data", "file_url", "image", "image_embeds",
    "image_url", "images", "input_audio", "mask", "media_type", "multimodal_data", "prompt_embeds", "result",
    "signature", "url", "video_url",
))  # fmt: skip
_LABELS: Final = frozenset((
    "cache_control", "finish_reason", "id", "logprobs", "metadata", "model", "previous_response_id",
    "prompt_cache_key", "safety_identifier", "status", "stop_reason", "stop_sequence", "stream_options",
    "type", "user",
))  # fmt: skip
_SKIPPED: Final = _MEDIA | _LABELS
_ROLES: Final = ("user", "assistant", "system", "developer", "tool")  # a template may print any other
_OUTPUTS: Final = ("choices", "output", "content")
_UNFINISHED: Final = ("queued", "in_progress")
_REASONING_TYPES: Final = ("reasoning", "thinking", "redacted_thinking", "thinking_delta", "signature_delta")
_REASONING_MEMBERS: Final = ("reasoning", "reasoning_content", "reasoning_details")
_TOOL_INPUT_ENDINGS: Final = ("_call_arguments.delta", "_call_input.delta", "_call_code.delta")
_RAW_REASONING_EVENTS: Final = ("response.reasoning_text.delta", "response.reasoning.delta")
_SUMMARISING_MAKERS: Final = ("anthropic", "google", "openai")  # as in the `format` of `reasoning_details`
_REASONING_COPIES: Final = ("reasoning_details", "thinking_blocks")  # relays repeat the text in these

# What a stream event shows about the model's tool calls. They are numbers, because each event is checked.
NO_TOOL_CALL: Final = 0
OPENS_TOOL_CALL: Final = 1
CONTINUES_TOOL_CALL: Final = 2
CLOSES_TOOL_CALL: Final = 3


def text_tokens(value: object, bytes_per_token: int) -> int:
    """Estimate the tokens in a decoded request, or in a part of a response.

    A number in a list counts as one token ID.
    """
    size = 0
    pending: list[tuple[object, bool]] = [(value, True)]
    while pending:
        value, is_part = pending.pop()
        if isinstance(value, str):
            size += _size(value)
        elif isinstance(value, list):
            for item in value:
                if isinstance(item, int):
                    size += bytes_per_token
                else:
                    pending.append((item, is_part))
        elif isinstance(value, dict):
            for key, item in value.items():
                if not is_part:
                    size += _size(key)
                    pending.append((item, False))
                elif _is_text(value, key):
                    pending.append((item, _holds_parts(value, key)))
    return -(-size // bytes_per_token)


def message_parts(messages: object) -> list[dict[str, object]]:
    """Return the decoded messages and all their parts, without looking into a tool call's arguments."""
    parts: list[dict[str, object]] = []
    pending = [messages]
    while pending:
        value = pending.pop()
        if isinstance(value, list):
            pending.extend(value)
        elif isinstance(value, dict):
            parts.append(value)
            for key, item in value.items():
                if _holds_parts(value, key):
                    pending.append(item)
    return parts


def body_tokens(body: object, bytes_per_token: int) -> int | None:
    """Estimate the generated tokens in a decoded response body.

    Returns None if the body has no output field, or is a background response that has not finished.
    """
    if isinstance(body, dict) and body.get("status") not in _UNFINISHED:
        for name in _OUTPUTS:
            if name in body:
                return text_tokens(body[name], bytes_per_token)
    return None


def event_bytes(event: Event) -> int:
    """Return the bytes of newly generated text in a stream event.

    Audio counts as 0, and so do the events of the Responses API that repeat earlier text.
    """
    choices = event.choices
    if choices is None:
        is_audio = event.type is not None and event.type.endswith("audio.delta")
        return 0 if is_audio else _delta_bytes(event.delta or event.content)
    size = 0
    for choice in choices:
        size += _delta_bytes(choice.delta or choice.text)
    return size


def shows_reasoning(event: Event) -> bool:
    """Return whether a stream event begins or continues the model's reasoning, as opposed to its answer."""
    if event.choices is not None:
        for choice in event.choices:  # noqa: SIM110 - mypyc compiles a loop, and not a generator
            if _has_only_reasoning(choice.delta):
                return True
        return False
    if event.type is None or event.type.endswith(".done"):  # a part may be closed after the next has begun
        return False
    if event.type.startswith("response.reasoning"):
        return True
    part = event.item or event.content_block or event.delta
    return isinstance(part, dict) and part.get("type") in _REASONING_TYPES


def is_raw_reasoning(event: Event) -> bool:
    """Return whether an event that `shows_reasoning` has the model's own words, and not a summary of them.

    Anthropic's thinking blocks count as summaries, because nothing in them says whether they are.
    """
    if event.choices is None:
        return event.type in _RAW_REASONING_EVENTS
    for choice in event.choices:  # noqa: SIM110 - mypyc compiles a loop, and not a generator
        if _is_marked_as_summary(choice.delta):
            return False
    return True


def _is_marked_as_summary(delta: object) -> bool:
    if not isinstance(delta, dict):
        return False
    details = delta.get("reasoning_details")
    for detail in details if isinstance(details, list) else []:
        if _type_of(detail) != "reasoning.text" or str(detail.get("format")).startswith(_SUMMARISING_MAKERS):
            return True
    return bool(delta.get("thinking_blocks"))


def tool_call_step(event: Event) -> int:
    """Return whether a stream event opens, continues or closes a tool call, as one of the constants above.

    Chat's calls all end together with the choice, so they count as one that continues until then.
    """
    if event.choices is not None:
        for choice in event.choices:
            if choice.finish_reason:
                return CLOSES_TOOL_CALL
            delta = choice.delta
            if isinstance(delta, dict) and (delta.get("tool_calls") or delta.get("function_call")):
                return CONTINUES_TOOL_CALL
        return NO_TOOL_CALL
    kind = event.type or ""
    if kind == "content_block_delta":
        return CONTINUES_TOOL_CALL if _type_of(event.delta) == "input_json_delta" else NO_TOOL_CALL
    if kind == "content_block_start" and _type_of(event.content_block).endswith("tool_use"):
        return OPENS_TOOL_CALL
    if kind == "content_block_stop":  # Anthropic's blocks do not overlap
        return CLOSES_TOOL_CALL
    if _type_of(event.item).endswith("_call"):
        return CLOSES_TOOL_CALL if kind.endswith(".done") else OPENS_TOOL_CALL
    return CONTINUES_TOOL_CALL if kind.endswith(_TOOL_INPUT_ENDINGS) else NO_TOOL_CALL


def _type_of(part: object) -> str:
    kind = part.get("type") if isinstance(part, dict) else None
    return kind if isinstance(kind, str) else ""


def _has_only_reasoning(delta: object) -> bool:
    if not isinstance(delta, dict) or delta.get("content") or delta.get("tool_calls"):
        return False
    return any(delta.get(name) for name in _REASONING_MEMBERS)


def _holds_parts(part: dict[str, object], key: str) -> bool:
    is_arguments = key == "input" and "name" in part and "type" in part and "id" in part
    return key in _PARTS and not is_arguments


def _is_text(part: dict[str, object], key: str) -> bool:
    if key == "role":
        return part[key] not in _ROLES
    if key == "reasoning":  # some servers send the same text under both names
        return part[key] != part.get("reasoning_content")
    return key not in _SKIPPED or (key == "data" and part.get("type") == "text")


def _delta_bytes(delta: object) -> int:
    if isinstance(delta, dict) and len(delta) == 1:  # nearly every event of a chat
        content = delta.get("content")
        if isinstance(content, str):
            return _size(content)
    if isinstance(delta, dict) and (delta.get("reasoning") or delta.get("reasoning_content")):
        delta = {name: value for name, value in delta.items() if name not in _REASONING_COPIES}
    return text_tokens(delta, 1)


def _size(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogatepass"))
