"""Maintain the set of models, tools and agents that a site announces in its gossiped state."""

from collections.abc import Iterable
from dataclasses import replace

from grid.crdt.orset import Context, OrSet
from grid.crdt.snapshot import Capability
from grid.mesh.lanes import MAX_CAPABILITIES
from grid.mesh.model import ProviderCapacity

_REVISIONS = 2**38  # keeps counts within the wire format
_DOT_OVERHEAD_BYTES = 24  # the kind, the count and msgpack's framing


def update_capabilities(
    before: OrSet[Capability],
    capacities: Iterable[ProviderCapacity],
    site: str,
    revision: int,
    max_bytes: int,
) -> OrSet[Capability]:
    """Return the capability set updated to the models, tools and agents that *site* offers now.

    Models are left out first if the set would exceed *max_bytes*.

    The ids of new entries are numbered from the state's *revision*, which survives restarts, so that none is
    reused.
    """
    offered = {
        (order, kind, name)
        for each in capacities
        for order, kind, names in (
            (0, "tool", each.tools),
            (1, "agent", each.agents),
            (2, "model", each.models),
        )
        for name in names
    }
    count = max(before.context.highest(site), revision % _REVISIONS * MAX_CAPABILITIES)
    dots = {}
    for _, kind, name in sorted(offered)[:MAX_CAPABILITIES]:
        max_bytes -= len((name + site).encode()) + _DOT_OVERHEAD_BYTES
        if max_bytes < 0:
            break
        item, count = Capability(kind, name), count + 1
        dots[item] = before.dots.get(item) or frozenset({(site, count)})
    return before if dots == before.dots else OrSet(dots, Context({site: count}))


def restrict_to(capacity: ProviderCapacity, announced: OrSet[Capability]) -> ProviderCapacity:
    """Return a provider's record without the tools and agents that are missing from *announced*.

    *announced* is the set of capabilities that the provider's site gossips. Models are always kept, because
    older operators announce none.
    """
    if not capacity.tools and not capacity.agents:
        return capacity
    return replace(
        capacity,
        tools=tuple(name for name in capacity.tools if Capability("tool", name) in announced.dots),
        agents=tuple(name for name in capacity.agents if Capability("agent", name) in announced.dots),
    )
