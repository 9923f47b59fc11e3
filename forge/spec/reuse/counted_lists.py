"""Expand a list that is written `{count: N}` into the numbers 1 to N, so that an input can set its length."""

import re
from collections.abc import Callable
from dataclasses import replace

from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode
from forge.spec.reuse.errors import ReuseError

MAX_COUNT = 256


def with_counted_lists(lists: Node, substitute: Callable[[ScalarNode], None]) -> Node:
    """Return `spec.lists` with each counted list written out. Raises ReuseError."""
    if not isinstance(lists, MapNode):
        return lists
    entries = dict(lists.entries)
    for name, written in lists.entries.items():
        if isinstance(written, MapNode) and written.entries.keys() == {"count"}:
            numbers = range(1, _count(written.entries["count"], substitute) + 1)
            span = written.entries["count"].span
            entries[name] = ListNode(written.span, [ScalarNode(span, n, text=str(n)) for n in numbers])
    return replace(lists, entries=entries)


def _count(written: Node, substitute: Callable[[ScalarNode], None]) -> int:
    if isinstance(written, ScalarNode):
        count = replace(written)
        substitute(count)
        if re.fullmatch(r"[0-9]{1,3}", count.text) and int(count.text) <= MAX_COUNT:
            return int(count.text)
    help_ = 'write a number, or an input such as "${env:WORKERS}" that is set to one'
    raise ReuseError("FG0152", f"count must be a whole number from 0 to {MAX_COUNT}", written.span, help_)
