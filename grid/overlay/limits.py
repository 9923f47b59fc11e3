"""Fit a gateway's candidates into one ConfigMap, dropping the lowest ranks across all capabilities first."""

from collections.abc import Sequence
from operator import attrgetter

from grid.contract.overlay import Candidate, PackedCandidates
from grid.contract.packed_candidates import pack_candidates
from grid.contract.packing import MAX_UNPACKED_BYTES

# Leaves room for metadata within a ConfigMap's 1 MiB limit.
MAX_ROUTED_BYTES = 900_000


def allocate_slots(counts: Sequence[int], room: int) -> list[int]:
    """Share an overlay's *room* candidate slots among its models and tools, round-robin.

    *counts* has the number of candidates of each model or tool, and the result the number that each may keep.
    """
    shares, takers = [0] * len(counts), list(range(len(counts)))
    while takers := [number for number in takers if counts[number] > shares[number]][:room]:
        for number in takers:
            shares[number] += 1
        room -= len(takers)
    return shares


def trim_to_size(
    candidates: Sequence[Candidate], texts: Sequence[str]
) -> tuple[tuple[Candidate, ...], tuple[str, ...]]:
    """Return the best-ranked candidates whose JSON *texts* fit in a ConfigMap, and those texts."""
    # A character takes at most 4 bytes, so most documents pass without being encoded.
    if 4 * sum(map(len, texts)) <= MAX_ROUTED_BYTES:
        return tuple(candidates), tuple(texts)
    kept: list[int] = []
    size = 0
    for place in sorted(range(len(texts)), key=lambda place: candidates[place].rank):
        size += len(texts[place].encode())
        if size > MAX_ROUTED_BYTES:
            break
        kept.append(place)
    kept.sort()
    return tuple([candidates[place] for place in kept]), tuple([texts[place] for place in kept])


def pack_to_size(candidates: Sequence[Candidate], listed_texts: Sequence[str]) -> PackedCandidates | None:
    """Compress as many of the best-ranked *candidates* as fit in the rest of the overlay's ConfigMap.

    *listed_texts* are the JSON lines of the uncompressed candidates, which take space first. Returns None if
    none fit.
    """
    room = MAX_ROUTED_BYTES - len("".join(listed_texts).encode())
    kept = sorted(candidates, key=attrgetter("rank"))
    while kept:
        packed = pack_candidates(kept)
        share = min(room / len(packed.text), MAX_UNPACKED_BYTES / packed.unpacked_bytes)
        if share >= 1:
            return packed
        del kept[int(len(kept) * min(share, 0.95)) :]
    return None
