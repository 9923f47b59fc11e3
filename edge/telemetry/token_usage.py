"""How many tokens an answer says it took: the `usage` object at the end of an OpenAI-shaped answer.

Event streams have it in their last event but `[DONE]`, when the client asked for it; other answers usually as
their last member. Only the end of an answer is looked at, and what is not there is not guessed.
"""

from __future__ import annotations

import re
from typing import Final

_NAME: Final = b'"usage"'
_IN: Final = re.compile(rb'"prompt_tokens"\s*:\s*([0-9]{1,9})')
_OUT: Final = re.compile(rb'"completion_tokens"\s*:\s*([0-9]{1,9})')

# As most servers write it, which is read without a pattern: vLLM with the total in between, others without.
_PROMPT: Final = b'"usage":{"prompt_tokens":'
_TOTAL: Final = b',"total_tokens":'
_COMPLETION: Final = b',"completion_tokens":'
_MOST_DIGITS: Final = 9


Tokens = tuple[int, int]
"""Of the prompt and of the completion, as the answer says; 0 where there is none, as for embeddings."""


def tokens(tail: bytes) -> Tokens | None:
    """Of an answer that ends with *tail*; None when it does not say."""
    at = tail.rfind(_NAME)
    if at < 0:
        return None
    said = tail[at:]
    if said.startswith(_PROMPT):
        prompt, end = _number(said, len(_PROMPT))
        if said[end : end + len(_TOTAL)] == _TOTAL:
            end = _number(said, end + len(_TOTAL))[1]
        begin = end + len(_COMPLETION)
        if said[end:begin] == _COMPLETION:
            completion, end = _number(said, begin)
            if prompt >= 0 and completion >= 0:
                return prompt, completion
    found = _IN.search(said)
    if found is None:
        return None
    out = _OUT.search(said)
    return int(found[1]), 0 if out is None else int(out[1])


def _number(text: bytes, at: int) -> tuple[int, int]:
    """The number whose digits begin at *at*, and where they end; -1 when there are none, or more than a count
    has."""
    end, last, value = at, min(len(text), at + _MOST_DIGITS + 1), 0
    while end < last:
        digit = text[end] - 0x30
        if digit < 0 or digit > 9:
            break
        value = value * 10 + digit
        end += 1
    return (value if 0 < end - at <= _MOST_DIGITS else -1), end
