"""Remember where prompt blocks were sent, and which blocks many requests share.

A block is believed to be at the backend that got it last, and at any that got it recently. To believe in
older copies too would, in time, put every block everywhere. The tables hold only keyed hashes. Each has two
generations, and drops the older when the newer is full.
"""

from collections import Counter
from typing import Final

from edge.routing.prompts.prefix import Prompt

_GENERATION_BLOCKS: Final = 50_000
_GENERATION_REQUESTS: Final = 200
_MIN_POPULAR_REQUESTS: Final = 4
# The turns of one conversation follow each other, so a second server would not speed them up.
_MIN_POPULAR_CONVERSATIONS: Final = 2
# A block is popular once it is in this share of the requests that one server gets.
_POPULAR_SHARE: Final = 0.5
_REUSE_MEMORY: Final = 0.97
_HOPE_MEMORY: Final = 0.95
# An edge sees only some of the repeats, so a share of a quarter earns full trust.
_REUSE_GAIN: Final = 4.0


class Reuse:
    """Tracks how often recent prompts of one size repeated an earlier one.

    It starts by assuming that they do.
    """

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
        """Return an estimate, from 0 to 1, of how likely a prompt of this size is to be repeated."""
        return min(1.0, self._hope + _REUSE_GAIN * self._repeats / self._requests)


class _Recent:
    """Statistics of the prompts in one batch of recent attempts.

    Attributes:
        requests: The number of prompts for each model.
        uses: The number of prompts that had each block.
        blocks: The blocks that were sent to each backend.
        conversations: For each block, the uses that did not continue an earlier prompt.
        latest_turns: The size of each conversation's latest prompt, by its last block.
    """

    __slots__ = ("blocks", "conversations", "latest_turns", "length", "requests", "uses")

    def __init__(self) -> None:
        self.length = 0
        self.requests: Counter[str] = Counter()
        self.uses: Counter[bytes] = Counter()
        self.blocks: dict[str, set[bytes]] = {}
        self.conversations: Counter[bytes] = Counter()
        self.latest_turns: dict[bytes, int] = {}

    def add(self, prompt: Prompt, model: str, backend: str) -> None:
        previous_turn = self._previous_turn(prompt)
        if previous_turn is None:
            self.conversations.update(prompt.keys)
        else:
            del self.latest_turns[previous_turn]
        self.latest_turns[prompt.keys[-1]] = prompt.size
        self.length += 1
        self.requests[model] += 1
        self.uses.update(prompt.keys)
        self.blocks.setdefault(backend, set()).update(prompt.keys)

    def _previous_turn(self, prompt: Prompt) -> bytes | None:
        """Return the last block of the shorter prompt that *prompt* continues, if there is one."""
        for key in reversed(prompt.keys):
            if self.latest_turns.get(key, prompt.size) < prompt.size:
                return key
        return None


class PrefixIndex:
    """One worker's estimate of which prompt blocks are in which backend's cache."""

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
        """Return how many of the prompt's leading blocks are so widely shared that several servers need them.

        An example is a system prompt that most requests for *model* begin with.
        """
        least = max(float(_MIN_POPULAR_REQUESTS), _POPULAR_SHARE * self._requests(model) / servers)
        blocks = 0
        for key in prompt.keys:
            conversations = max(self._recent.conversations.get(key, 0), self._older.conversations.get(key, 0))
            if conversations < _MIN_POPULAR_CONVERSATIONS or self._uses(key) < least:
                break
            blocks += 1
        return blocks

    def share(self, key: bytes, model: str) -> float:
        """Return the fraction of *model*'s recent requests whose prompt had the block with the hash *key*."""
        return self._uses(key) / max(1, self._requests(model))

    def _requests(self, model: str) -> int:
        return self._recent.requests[model] + self._older.requests[model]

    def _uses(self, key: bytes) -> int:
        return self._recent.uses.get(key, 0) + self._older.uses.get(key, 0)

    def reuse(self, prompt: Prompt) -> Reuse:
        """Return the statistics of how often prompts of about this size repeat an earlier prompt.

        They are kept by size, because long documents may repeat while short chats do not.
        """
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
        self._recent.add(prompt, model, backend)


def _opening_in(blocks: set[bytes], keys: list[bytes]) -> int:
    """Return how many of a prompt's leading block hashes, *keys*, are in the set *blocks*.

    The binary search assumes that a block is in the set only if all blocks before it are.
    """
    low = 0
    high = len(keys)
    while low < high:
        middle = (low + high) // 2
        if keys[middle] in blocks:
            low = middle + 1
        else:
            high = middle
    return low
