"""Add and remove forwarding server blocks in a CoreDNS Corefile."""

import re
from collections.abc import Mapping, Sequence

_BEGIN, _END = "# praxis-forge: flat network\n", "# praxis-forge: end\n"
_FLAT = re.compile(f"{_BEGIN}.*?{_END}", re.DOTALL)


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


def flat_zones(own: str, peers: Mapping[str, str]) -> str:
    """Return Corefile blocks that serve this cluster's zone *own*, and forward each peer's zone.

    *peers* maps a zone to its DNS server.

    Nothing is cached, so a new pod's name resolves as soon as its own cluster knows it.
    """
    served = f"{own}:53 {{\n    errors\n    kubernetes {own}\n}}\n"
    forwarded = (f"{zone}:53 {{\n    errors\n    forward . {to}\n}}\n" for zone, to in peers.items())
    return "".join((_BEGIN, served, *forwarded, _END))


def with_flat_zones(corefile: str, zones: str) -> str:
    """Return a Corefile in which *zones* is the section with the DNS zones of the lab's clusters.

    *zones* comes from `flat_zones`, for a flat network, in which pods reach other clusters' pods directly. An
    existing section is replaced, or removed if *zones* is empty.
    """
    if found := _FLAT.search(corefile):
        return corefile[: found.start()] + zones + corefile[found.end() :]
    gap = "" if corefile.endswith("\n") or not zones else "\n"
    return corefile + gap + zones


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
