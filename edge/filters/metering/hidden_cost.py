"""Recognise the requests whose cost does not show in their text.

The patterns match JSON keys, since quotes inside a string are escaped. A key of the same name in a tool's
schema matches too, which only makes a reservation larger.
"""

from __future__ import annotations

import re
from typing import Final

_MAX_PROMPT_TOKENS: Final = 1_000_000  # the largest usual context
_DENSE_BYTES_PER_TOKEN: Final = 2  # digits and base64; prose has about four
_MEDIA: Final = rb"(?:image|audio|video|file)_url|input_audio|audio|images?|file_id|file_data|source"
_STORED: Final = rb"previous_response_id|conversation|thread|encrypted_content|container|cached_content"
_FETCHED: Final = rb"web_search_options|search_parameters|plugins|mcp_servers"
_HOSTED_TYPES: Final = rb"web_|file_search|code_|mcp|image_generation|item_reference|advisor"
_HIDDEN_INPUT: Final = re.compile(
    rb'"(?:(?:%b|%b|%b)"\s*:\s*["{\[]|type"\s*:\s*"(?:%b)|prompt"\s*:\s*\{)'
    % (_MEDIA, _STORED, _FETCHED, _HOSTED_TYPES)
)
_ESCAPED_LETTER: Final = re.compile(rb"\\u00[5-7]")  # could spell any of those keys
_BACKGROUND: Final = re.compile(rb'"background"\s*:\s*true')


def most_prompt_tokens(body: bytes | bytearray) -> int:
    """Return a generous bound: a whole context if the API adds media, stored turns or tool results."""
    visible = len(body) // _DENSE_BYTES_PER_TOKEN
    if visible >= _MAX_PROMPT_TOKENS or _HIDDEN_INPUT.search(body) or _ESCAPED_LETTER.search(body):
        return _MAX_PROMPT_TOKENS
    return visible


def runs_in_background(body: bytes | bytearray) -> bool:
    return _BACKGROUND.search(body) is not None
