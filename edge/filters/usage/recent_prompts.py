"""Estimate how much of a prompt an API had cached, for a stream that ended before its usage report.

OpenAI reports usage only at the end, and an agent's long prompt is mostly cached, at a tenth of the price.
So the gateway remembers checksums of each tenant's latest prompts at APIs whose reports mention a cache. The
opening that a stopped request shares with one of them is taken to have been cached.
"""

import zlib
from collections import OrderedDict, deque
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec

from edge.money.prices.tariffs import Payee

type Blocks = tuple[int, ...]
"""The checksums of a prompt's consecutive blocks."""

_PROMPT_MEMBERS: Final = ("tools", "instructions", "messages", "input")  # in the order that a model reads
_BLOCK_BYTES: Final = 4096  # about the shortest prompt that is cached
_MAX_BODY_BYTES: Final = 8 * 1024 * 1024
_CACHE_LIFETIME_S: Final = 300.0  # the least that OpenAI keeps a prompt
_PROMPTS_PER_TENANT: Final = 8
_MAX_TENANTS: Final = 128


class _Prompt(NamedTuple):
    blocks: Blocks
    ended_at: float


def prompt_blocks(request: Mapping[str, object], body_bytes: int) -> Blocks:
    """Return the checksums of a decoded request's prompt; none for a very short or very long one."""
    if not _BLOCK_BYTES <= body_bytes <= _MAX_BODY_BYTES:
        return ()
    try:
        text = memoryview(msgspec.json.encode([request.get(name) for name in _PROMPT_MEMBERS]))
    except UnicodeError, RecursionError:
        return ()
    starts = range(0, len(text), _BLOCK_BYTES)
    return tuple(zlib.crc32(text[start : start + _BLOCK_BYTES]) for start in starts)


class RecentPrompts:
    """Checksums of recently answered prompts, by tenant and upstream, to estimate prompt cache hits.

    Times are monotonic.
    """

    def __init__(self) -> None:
        self._prompts: OrderedDict[tuple[str, Payee], deque[_Prompt]] = OrderedDict()

    def remember(self, tenant: str, payee: Payee, blocks: Blocks, now: float) -> None:
        prompts = self._prompts.pop((tenant, payee), None) or deque(maxlen=_PROMPTS_PER_TENANT)
        prompts.append(_Prompt(blocks, now))
        self._prompts[tenant, payee] = prompts
        if len(self._prompts) > _MAX_TENANTS:
            self._prompts.popitem(last=False)

    def has_any(self, tenant: str, payee: Payee) -> bool:
        return (tenant, payee) in self._prompts

    def cached_share(self, tenant: str, payee: Payee, blocks: Blocks, sent_at: float) -> float:
        """Estimate the share of a prompt, from 0 to 1, that the upstream had cached when it was sent."""
        longest = 0
        for earlier in self._prompts.get((tenant, payee), ()):
            if 0 <= sent_at - earlier.ended_at <= _CACHE_LIFETIME_S:
                longest = max(longest, _common_length(blocks, earlier.blocks))
        return longest / len(blocks)


def _common_length(one: Blocks, other: Blocks) -> int:
    for at, (ours, theirs) in enumerate(zip(one, other, strict=False)):
        if ours != theirs:
            return at
    return min(len(one), len(other))
