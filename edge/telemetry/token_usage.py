"""Read token counts from the `usage` objects of OpenAI and Anthropic responses.

Usage normally comes last. llama.cpp's embeddings put it first, and a Messages stream reports its input tokens
in the first event. So only the start and end of a response are searched. Missing counts are not estimated.
"""

from __future__ import annotations

import re
from typing import Final

_NAME: Final = b'"usage"'
_IS_TEXT: Final = re.compile(rb'"usage"\s*(?::\s*"|[,}\]])')
_IN: Final = re.compile(rb'"(?:prompt|input)_tokens"\s*:\s*([0-9]{1,9})')
_OUT: Final = re.compile(rb'"(?:completion|output)_tokens"\s*:\s*([0-9]{1,9})')

# Common layouts, parsed without a regex. vLLM puts the total between the two counts.
_PROMPT: Final = b'"usage":{"prompt_tokens":'
_TOTAL: Final = b',"total_tokens":'
_COMPLETION: Final = b',"completion_tokens":'
_MAX_DIGITS: Final = 9


Tokens = tuple[int, int]
"""(prompt, completion) token counts. Embeddings have 0 completion tokens."""


def parse_usage(tail: bytes) -> Tokens | None:
    """Return the token counts in the *tail* of a response, or None if it has none."""
    at = tail.rfind(_NAME)
    if at < 0:
        return None
    usage = tail[at:]
    if usage.startswith(_PROMPT):
        prompt, end = _number(usage, len(_PROMPT))
        if usage[end : end + len(_TOTAL)] == _TOTAL:
            end = _number(usage, end + len(_TOTAL))[1]
        begin = end + len(_COMPLETION)
        if usage[end:begin] == _COMPLETION:
            completion, end = _number(usage, begin)
            if prompt >= 0 and completion >= 0:
                return prompt, completion
    while at > 0 and _IS_TEXT.match(tail, at):  # the client's own metadata, echoed after the usage
        at = max(0, tail.rfind(_NAME, 0, at))
        usage = tail[at:]
    found = _IN.search(usage) or _IN.search(tail, tail.find(_NAME))
    if found is None:
        return None
    out = _OUT.search(usage)
    return int(found[1]), 0 if out is None else int(out[1])


def _number(text: bytes, at: int) -> tuple[int, int]:
    """Parse the digits at *at* and return (value, end). The value is -1 for no digits or too many."""
    end, last, value = at, min(len(text), at + _MAX_DIGITS + 1), 0
    while end < last:
        digit = text[end] - 0x30
        if digit < 0 or digit > 9:
            break
        value = value * 10 + digit
        end += 1
    return (value if 0 < end - at <= _MAX_DIGITS else -1), end
