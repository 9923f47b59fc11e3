"""Expand a port range, as in `"9000-9002:8000-8002"`, into one entry for each port."""

import re
from dataclasses import replace

from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, at, child

MAX_RANGE_PORTS = 1024
"""The most ports that all port ranges of a file may expand to together.

Each published port takes a socket, and on Docker a process.
"""

_RANGE = re.compile(
    r"(?:(?P<address>.+:)?(?:(?P<host>[0-9]{1,5})-(?P<last_host>[0-9]{1,5}))?:)?"
    r"(?P<first>[0-9]{1,5})-(?P<last>[0-9]{1,5})(?P<protocol>/\w+)?"
)
_LONGEST = 100


def expand_port_ranges(root: Node) -> None:
    """Replace each port range in the `ports` of services and clusters by single ports, in place.

    A range that is invalid or exceeds MAX_RANGE_PORTS stays, so that validation reports it.
    """
    room = MAX_RANGE_PORTS
    for section in ("services", "clusters"):
        owners = at(root, ("spec", section))
        for owner in owners.items if isinstance(owners, ListNode) else ():
            ports = child(owner, "ports")
            if not isinstance(owner, MapNode) or not isinstance(ports, ListNode):
                continue
            items: list[Node] = []
            for item in ports.items:
                singles = _singles(item, room)
                room -= len(singles)
                items.extend(singles or [item])
            # Several services may share one list through a YAML alias, so the list is replaced instead of
            # edited.
            owner.entries["ports"] = replace(ports, items=items)


def _singles(item: Node, room: int) -> list[ScalarNode]:
    """Return a node for each port of a range, or [] if it is invalid or has over *room* ports."""
    if not isinstance(item, ScalarNode) or len(str(item.value)) > _LONGEST:
        return []
    match = _RANGE.fullmatch(str(item.value))
    if match is None:
        return []
    inside = range(int(match["first"]), int(match["last"]) + 1)
    outside = [""] * min(len(inside), room)
    if match["host"]:
        outside = list(map(str, range(int(match["host"]), int(match["last_host"]) + 1)[: room + 1]))
    if len(outside) != len(inside) or len(inside) > room:
        return []
    singles = []
    for host, container in zip(outside, inside, strict=True):
        text = f"{match['address'] or ''}{host}:{container}{match['protocol'] or ''}"
        singles.append(ScalarNode(item.span, text.removeprefix(":"), plain=False, text=text))
    return singles
