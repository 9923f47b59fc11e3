"""Add and remove server blocks in a CoreDNS Corefile. A comment marks each block that Forge has written."""

import re
from collections.abc import Mapping, Sequence

from forge.plan.objects import ObjectRef

CONFIG_MAP = ObjectRef("v1", "ConfigMap", "kube-system", "coredns")
KEY = "Corefile"
_BEGIN, _END = "# praxis-forge: flat network\n", "# praxis-forge: end\n"
_FLAT = re.compile(f"{_BEGIN}.*?{_END}", re.DOTALL)
_MARK = " # praxis-forge"
_MARKED_ZONE = re.compile(rf"^(\S+):53 \{{{_MARK}$", re.MULTILINE)


def with_forward_zone(corefile: str, zone: str, upstreams: Sequence[str]) -> str:
    """Replace or add the server block for *zone*, leaving all other bytes unchanged."""
    return _with_block(corefile, zone, _forwarding(zone, upstreams, _MARK))


def forwards(corefile: str, zone: str, upstreams: Sequence[str]) -> bool:
    """Whether the Corefile has the block that `with_forward_zone` writes, with or without its mark."""
    return _text_of(corefile, zone) in (_forwarding(zone, upstreams, _MARK), _forwarding(zone, upstreams, ""))


def with_zone_marked(corefile: str, zone: str) -> str:
    block = _text_of(corefile, zone)
    marked = block.replace(f"{zone}:53 {{\n", f"{zone}:53 {{{_MARK}\n", 1)
    return _with_block(corefile, zone, marked) if block else corefile


def has_marked_zones(corefile: str) -> bool:
    return without_marked_zones(corefile) != corefile


def without_marked_zones(corefile: str) -> str:
    corefile = with_flat_zones(corefile, "")
    for zone in _MARKED_ZONE.findall(corefile):
        corefile = without_zone(corefile, zone)
    return corefile


def with_marked_zones_of(source: str, corefile: str) -> str:
    """Return *corefile* with the marked zones of the Corefile *source*, in place of any that it has."""
    corefile = without_marked_zones(corefile)
    if flat := _FLAT.search(source):
        corefile = with_flat_zones(corefile, flat[0])
    for zone in _MARKED_ZONE.findall(source):
        corefile = _with_block(corefile, zone, _text_of(source, zone))
    return corefile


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
    return _joined(corefile, zones)


def _forwarding(zone: str, upstreams: Sequence[str], mark: str) -> str:
    return f"{zone}:53 {{{mark}\n    errors\n    cache 30\n    forward . {' '.join(upstreams)}\n}}\n"


def _with_block(corefile: str, zone: str, block: str) -> str:
    found = _block(corefile, zone)
    if found is None:
        return _joined(corefile, block)
    start, end = found
    return corefile[:start] + block + corefile[end:]


def _joined(corefile: str, blocks: str) -> str:
    """Add blocks without adding a line end, so that removing them gives the same text again."""
    return corefile + blocks if corefile.endswith("\n") else blocks + corefile


def _text_of(corefile: str, zone: str) -> str:
    start, end = _block(corefile, zone) or (0, 0)
    return corefile[start:end]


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
