"""Remember where prompt blocks were sent, and which blocks many requests share.

A block is believed to be at the backend that got it last, and at any that got it recently. To believe in
older copies too would, in time, put every block everywhere. The tables hold only keyed hashes. Each has two
generations, and drops the older when the newer is full.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from edge.routing.prefix import Prompt

_GENERATION_BLOCKS: Final = 50_000
_GENERATION_REQUESTS: Final = 200
_MIN_POPULAR_REQUESTS: Final = 4
# A block is popular once it is in this share of the requests that one server gets.
_POPULAR_SHARE: Final = 0.5
_REUSE_MEMORY: Final = 0.97
_HOPE_MEMORY: Final = 0.8
# An edge sees only some of the repeats, so a share of a quarter earns full trust.
_REUSE_GAIN: Final = 4.0


class Reuse:
    """How often recent prompts of one size repeated an earlier one. It starts out hopeful."""

    __slots__ = ("_hope", "_repeats", "_requests")

    def __init__(self) -> None:
        self._hope = 1.0
        self._repeats = 0.0
        self._requests = 1.0

    def add(self, *, is_repeat: bool) -> None:
        self._hope *= _HOPE_MEMORY
        self._repeats = self._repeats * _REUSE_MEMORY + (1.0 if is_repeat else 0.0)
        self._requests = self._requests * _REUSE_MEMORY + 1.0

    def trust(self) -> float:
        """Return how far to expect the next prompt to be shared, from 0 to 1."""
        return min(1.0, self._hope + _REUSE_GAIN * self._repeats / self._requests)


class _Recent:
    """One generation of attempts. requests: by model. uses: by block. blocks: by backend."""

    __slots__ = ("blocks", "length", "requests", "uses")

    def __init__(self) -> None:
        self.length = 0
        self.requests: Counter[str] = Counter()
        self.uses: Counter[bytes] = Counter()
        self.blocks: dict[str, set[bytes]] = {}


class PrefixIndex:
    """What one worker knows of its backends' caches."""

    def __init__(self) -> None:
        self._last_backend: dict[bytes, str] = {}
        self._older_last_backend: dict[bytes, str] = {}
        self._recent = _Recent()
        self._older = _Recent()
        self._reuse: dict[int, Reuse] = {}

    def held_bytes(self, prompt: Prompt) -> dict[str, int]:
        """Return how much of *prompt* is probably in each backend's cache. Those with none are left out."""
        held: dict[str, int] = {}
        for at, key in enumerate(prompt.keys):
            backend = self._last_backend.get(key) or self._older_last_backend.get(key)
            if backend is None:
                break
            held[backend] = prompt.ends[at]
        for generation in (self._recent, self._older):
            for backend, blocks in generation.blocks.items():
                if prompt.keys[0] in blocks:
                    size = prompt.bytes_in(_opening_in(blocks, prompt.keys))
                    held[backend] = max(size, held.get(backend, 0))
        return held

    def popular_blocks(self, prompt: Prompt, model: str, servers: int) -> int:
        """Return how many opening blocks are in too many of *model*'s requests to go to one of *servers*."""
        requests = self._recent.requests[model] + self._older.requests[model]
        least = max(float(_MIN_POPULAR_REQUESTS), _POPULAR_SHARE * requests / servers)
        blocks = 0
        for key in prompt.keys:
            if self._recent.uses.get(key, 0) + self._older.uses.get(key, 0) < least:
                break
            blocks += 1
        return blocks

    def reuse(self, prompt: Prompt) -> Reuse:
        """Return the record of prompts of about this size: documents may repeat while chats do not."""
        size_class = prompt.size.bit_length() // 2
        found = self._reuse.get(size_class)
        if found is None:
            found = Reuse()
            self._reuse[size_class] = found
        return found

    def record(self, prompt: Prompt, model: str, backend: str) -> None:
        """Note that *prompt* was sent to *backend*."""
        if len(self._last_backend) >= _GENERATION_BLOCKS:
            self._older_last_backend = self._last_backend
            self._last_backend = {}
        self._last_backend.update(dict.fromkeys(prompt.keys, backend))

        if self._recent.length >= _GENERATION_REQUESTS:
            self._older = self._recent
            self._recent = _Recent()
        recent = self._recent
        recent.length += 1
        recent.requests[model] += 1
        recent.uses.update(prompt.keys)
        recent.blocks.setdefault(backend, set()).update(prompt.keys)


def _opening_in(blocks: set[bytes], keys: list[bytes]) -> int:
    """Return how many of *keys* are in *blocks*, which has none without those before it."""
    low = 0
    high = len(keys)
    while low < high:
        middle = (low + high) // 2
        if keys[middle] in blocks:
            low = middle + 1
        else:
            high = middle
    return low
