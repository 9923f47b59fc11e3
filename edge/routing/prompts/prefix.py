"""Cut a prompt into blocks, and identify each by a keyed hash of all the text up to its end.

Two prompts thus share keys for their common prefix. Blocks grow with their offset, so a prompt of a
megabyte has about 60 and a match is known to within an eighth. Only the hashes leave this module.
"""

from hashlib import blake2b
from typing import Final

from edge.routing.prompts.prompt_text import prompt_parts
from edge.routing.sessions.affinity import AffinitySecret, lp

_VERSION: Final = b"praxis-prefix-v2"
_KEY_BYTES: Final = 8
_MIN_BLOCK_BYTES: Final = 512
_BLOCK_DIVISOR: Final = 8
# Prompts usually part where a message ends, so a block ends there too, unless it would be very small.
_SMALL_BLOCK_DIVISOR: Final = 16


class Prompt:
    """A prompt, cut into blocks that each have a hash in `keys`.

    `ends` has the offset at which each block ends, and `size` is the whole prompt's bytes.
    """

    __slots__ = ("ends", "keys", "size")

    def __init__(self, keys: list[bytes], ends: list[int], size: int) -> None:
        self.keys = keys
        self.ends = ends
        self.size = size

    def bytes_in(self, blocks: int) -> int:
        """Return the size of the first *blocks* blocks."""
        return self.ends[blocks - 1] if blocks else 0


def read_prompt(secret: AffinitySecret, scope: str, model: str, body: bytes | bytearray) -> Prompt | None:
    """Cut the prompt in a request *body* into hashed blocks, for prefix-cache routing.

    Returns None if the body has no prompt. The hashes depend on *scope* and *model*, so equal text in
    different scopes does not match.
    """
    parts = prompt_parts(body)
    if not parts:
        return None
    hash_key = secret.sign(lp(_VERSION) + lp(scope.encode()) + lp(model.encode()))
    hashed = blake2b(key=hash_key, digest_size=_KEY_BYTES)
    text = memoryview(b"".join(parts))
    ends = _block_ends(parts)
    keys: list[bytes] = []
    start = 0
    for end in ends:
        hashed.update(text[start:end])
        keys.append(hashed.digest())
        start = end
    return Prompt(keys, ends, len(text)) if keys else None


def _block_ends(parts: list[bytes]) -> list[int]:
    """Return the byte offsets at which the prompt's blocks end, given its messages as *parts*.

    Each offset depends only on the text before it, so a continued conversation keeps its earlier blocks.
    """
    ends: list[int] = []
    start = 0
    block_end = _MIN_BLOCK_BYTES
    part_end = 0
    for part in parts:
        part_end += len(part)
        while block_end <= part_end:
            start = block_end
            block_end = _block_end(start)
            ends.append(start)
        if part_end - start > start // _SMALL_BLOCK_DIVISOR:
            start = part_end
            block_end = _block_end(start)
            ends.append(start)
    return ends


def _block_end(start: int) -> int:
    return start + max(_MIN_BLOCK_BYTES, start // _BLOCK_DIVISOR)
