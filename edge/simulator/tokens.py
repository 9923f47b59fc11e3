"""A toy tokenizer, and deterministic text and embeddings generated from a seed.

A token is up to 4 characters with one following whitespace character, or a run of whitespace. That is close
enough for counting, and joining the tokens restores the text exactly.
"""

import hashlib
import random
import re
from itertools import pairwise

_TOKEN = re.compile(r"\s+|[^\s]{1,4}\s?")
_SENTENCE = (
    "the grid answers from a near site while far ones rest ; a stream moves on token by token , "
    "and no request is sent twice . capacity comes and goes , order stays"
)
_WORDS = _SENTENCE.split()


def split(text: str) -> list[str]:
    """Split *text* into tokens without losing any character."""
    return _TOKEN.findall(text)


def rng(seed: int, *parts: str) -> random.Random:
    """Return a new random number generator that is seeded by *seed* and *parts*.

    Equal arguments give the same numbers, whatever other requests are running.
    """
    digest = hashlib.sha256("\x1f".join((str(seed), *parts)).encode(errors="surrogatepass")).digest()
    return random.Random(digest)  # noqa: S311  # a repeatable simulation, not a secret


def random_tokens(seed: int, model: str, prompt: str, count: int) -> list[str]:
    """Generate *count* tokens from the seed, model and prompt."""
    source = rng(seed, "text", model, prompt)
    return [f"{source.choice(_WORDS)} " for _ in range(count)]


def embed(seed: int, model: str, text: str, dimensions: int) -> list[float]:
    """Return a deterministic unit vector for *text*."""
    source = rng(seed, "vector", model, text)
    raw = [source.gauss(0, 1) for _ in range(dimensions)]
    length = sum(x * x for x in raw) ** 0.5 or 1.0
    return [x / length for x in raw]


def blocks(tokens: list[str], size: int, model: str = "") -> list[int]:
    """Return the prefix cache key of each full block of *size* tokens.

    A key hashes *model*, the block and all blocks before it, so prompts with a common prefix share their
    first keys.
    """
    edges = range(0, len(tokens) + 1, size)
    found, chain = [], 0
    for start, end in pairwise(edges):
        text = f"{model}\x1f{chain}\x1f" + "".join(tokens[start:end])
        chain = int.from_bytes(hashlib.sha256(text.encode(errors="surrogatepass")).digest()[:8])
        found.append(chain)
    return found
