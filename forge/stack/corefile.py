"""Add and remove forwarding server blocks in a CoreDNS Corefile."""

from __future__ import annotations

import re
from collections.abc import Sequence


def with_forward_zone(corefile: str, zone: str, upstreams: Sequence[str]) -> str:
    """Replace or append the server block for *zone*, leaving all other bytes unchanged."""
    block = f"{zone}:53 {{\n    errors\n    cache 30\n    forward . {' '.join(upstreams)}\n}}\n"
    found = _block(corefile, zone)
    if found is None:
        gap = "" if corefile.endswith("\n") or not corefile else "\n"
        return corefile + gap + block
    start, end = found
    return corefile[:start] + block + corefile[end:]


def without_zone(corefile: str, zone: str) -> str:
    start, end = _block(corefile, zone) or (0, 0)
    return corefile[:start] + corefile[end:]


def _block(corefile: str, zone: str) -> tuple[int, int] | None:
    """Return the start and end offsets of the zone's server block, or None."""
    depth, start = 0, -1
    for line in re.finditer(r"[^\n]*\n?", corefile):
        words = line[0].split("#")[0].split()
        if depth == 0 and words and words[-1] == "{" and words[:-1] in ([zone], [f"{zone}:53"]):
            start = line.start()
        depth += words.count("{") - words.count("}")
        if start >= 0 and depth == 0 and words:
            return start, line.end()
    return None
