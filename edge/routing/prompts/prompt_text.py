"""Read a request's prompt as bytes, in the order in which a server's chat template would put it.

Cache marks, Claude Code's billing line and the JSON's layout make no difference to a server's cache, so they
are left out. This is separate from `prefix.py`, because mypyc cannot compile a msgspec Struct.
"""

from hashlib import blake2b
from typing import Final

import msgspec

_BILLING_LINE: Final = "x-anthropic-billing-header:"  # Claude Code has changed it with every request
_CACHE_MARK: Final = "cache_control"
_MEDIA: Final = (
    "image",
    "image_url",
    "input_image",
    "audio_url",
    "input_audio",
    "video_url",
    "document",
    "file",
    "input_file",
)
# An image's tokens do not follow its bytes. It counts as 4 KiB of text, which is about 1,000 tokens.
_MEDIA_DIGESTS: Final = 64


class _Body(msgspec.Struct):
    """The prompt's fields in Chat Completions, Completions, Messages and Responses."""

    tools: list[dict[str, msgspec.Raw]] | None = None
    system: object = None
    instructions: object = None
    messages: object = None
    input: object = None
    prompt: object = None


_read_body: Final = msgspec.json.Decoder(_Body).decode
_encode: Final = msgspec.json.Encoder(order="sorted").encode


def prompt_parts(body: bytes | bytearray) -> list[bytes]:
    """Return a request's tool definitions, system prompt and messages as byte strings, in that order.

    The list is empty if *body* has no readable prompt.
    """
    try:
        return _parts(_read_body(body))
    except ValueError, RecursionError:
        return []


def _parts(body: _Body) -> list[bytes]:
    prompt = body.messages or body.input or body.prompt
    if not prompt:
        return []
    parts = []
    if body.tools:
        for tool in body.tools:
            tool.pop(_CACHE_MARK, None)
        parts.append(_encode(body.tools))
    system = body.system or body.instructions
    if system:
        parts.append(b"system\n" + _content(system))
    if not isinstance(prompt, list):
        parts.append(_content(prompt))
    elif isinstance(prompt[0], dict):
        parts.extend(map(_message, prompt))
    else:  # token IDs, or a batch of prompts
        parts.append(_encode(prompt))
    return parts


def _message(message: object) -> bytes:
    if not isinstance(message, dict):
        return _encode(message)
    role = message.pop("role", "")
    if not isinstance(role, str):
        raise ValueError("a role is text")
    content = message.pop("content", None)
    message.pop(_CACHE_MARK, None)
    text = f"{role}\n".encode() + _content(content)
    return text + _encode(message) if message else text


def _content(content: object) -> bytes:
    if isinstance(content, str):
        if content.startswith(_BILLING_LINE):
            content = content.partition("\n")[2]
        return content.encode()
    if isinstance(content, list):
        return b"".join(map(_content, content))
    if not isinstance(content, dict):
        return b"" if content is None else _encode(content)
    if "text" in content:
        return _content(content["text"])
    content.pop(_CACHE_MARK, None)
    if content.get("type") in _MEDIA:
        return blake2b(_encode(content)).digest() * _MEDIA_DIGESTS
    inner = content.pop("content", None)  # a tool's result holds further blocks
    return _encode(content) + _content(inner)
