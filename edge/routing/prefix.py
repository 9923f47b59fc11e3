"""Key a request by the opening of its conversation, which later turns repeat and a provider has cached.

The opening runs through the first user message, because many conversations share one system prompt. What a
server leaves out of the prompt is left out here too. Only a keyed hash of it leaves this module.
"""

from __future__ import annotations

import json
from typing import Final

import msgspec

from edge.routing.affinity import AffinitySecret, lp

_VERSION: Final = b"praxis-prefix-v1"
_MAX_TEXT_BYTES: Final = 8192  # of a plain prompt, which has no messages and grows at its end
_MAX_MESSAGES: Final = 16
_BILLING_LINE: Final = "x-anthropic-billing-header:"  # Claude Code has changed it with every request


class _Body(msgspec.Struct):
    """The prompt's fields in Chat Completions, Completions, Messages and Responses."""

    system: msgspec.Raw = msgspec.Raw()
    instructions: msgspec.Raw = msgspec.Raw()
    messages: msgspec.Raw = msgspec.Raw()
    input: msgspec.Raw = msgspec.Raw()
    prompt: msgspec.Raw = msgspec.Raw()


class _Message(msgspec.Struct):
    role: str = ""


_read_body: Final = msgspec.json.Decoder(_Body).decode
_read_list: Final = msgspec.json.Decoder(list[msgspec.Raw]).decode
_read_message: Final = msgspec.json.Decoder(_Message).decode


def prefix_key(secret: AffinitySecret, tenant: str, model: str, body: bytes | bytearray) -> bytes | None:
    """Return the request's 32-byte key, or None if *body* has no readable prompt."""
    try:
        found = _read_body(body)
        prompt = found.messages or found.input or found.prompt
        if not prompt:
            return None
        parts = [_canonical(found.system), bytes(found.instructions), *_opening(prompt)]
    except (ValueError, RecursionError):
        return None
    return secret.sign(b"".join(map(lp, (_VERSION, tenant.encode(), model.encode(), *parts))))


def _opening(prompt: msgspec.Raw) -> list[bytes]:
    text = bytes(memoryview(prompt)[:_MAX_TEXT_BYTES])
    if not text.removeprefix(b"[").lstrip().startswith(b"{"):
        return [text]
    opening = []
    for message in _read_list(prompt)[:_MAX_MESSAGES]:
        opening.append(_canonical(message))
        if _read_message(message).role == "user":
            break
    return opening


def _canonical(part: msgspec.Raw) -> bytes:
    """Encode a system prompt or a message so that its cache marks and its layout make no difference."""
    if not part:
        return b""
    value = json.loads(bytes(part))
    if isinstance(value, dict):
        value.pop("cache_control", None)
        value["content"] = _blocks(value.get("content"))
    else:
        value = _blocks(value)
    return json.dumps(value, sort_keys=True).encode()


def _blocks(content: object) -> list[object]:
    """Return the content's blocks, with plain text for each block of text."""
    blocks: list[object] = []
    for block in content if isinstance(content, list) else [content]:
        text = block
        if isinstance(block, dict):
            block.pop("cache_control", None)
            text = block.get("text")
        if not isinstance(text, str):
            blocks.append(block)
            continue
        if text.startswith(_BILLING_LINE):
            text = text.partition("\n")[2]
        if text:
            blocks.append(text)
    return blocks
