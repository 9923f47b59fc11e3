"""Find cycles in a dependency graph."""

from collections.abc import Collection, Hashable, Iterable, Mapping
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise


def find_cycles[N: Hashable](needs: Mapping[N, Collection[N]]) -> list[tuple[N, ...]]:
    """Return disjoint cycles, as (a, b, c) for a -> b -> c -> a.

    Of overlapping cycles only one is returned. Nodes that are not keys have no dependencies. Each cycle
    starts at its earliest node in *needs*.
    """
    left = dict(needs)
    found = []
    while cycle := _first_cycle(left):
        found.append(cycle)
        left = {node: below for node, below in left.items() if node not in cycle}
    return found


def without_cycles[N: Hashable](
    needs: Mapping[N, Collection[N]], wanted: Iterable[tuple[N, N]]
) -> list[tuple[N, N]]:
    """Return the edges of *wanted* that can be added to the graph *needs* without making a cycle.

    Each edge is (node, the node that it needs). Edges that the graph already has are left out too.
    """
    kept = dict.fromkeys(edge for edge in wanted if edge[1] not in needs[edge[0]])
    while kept:
        graph = {node: list(below) for node, below in needs.items()}
        for node, needed in kept:
            graph[node].append(needed)
        closing = [[e for e in pairwise((*cycle, cycle[0])) if e in kept] for cycle in find_cycles(graph)]
        if not any(closing):
            break
        for edges in filter(None, closing):
            del kept[edges[0]]
    return list(kept)


def _first_cycle[N: Hashable](needs: Mapping[N, Collection[N]]) -> tuple[N, ...]:
    # The sorter searches from a node to those that follow it, so the edges are reversed.
    sorter = TopologicalSorter[N](dict.fromkeys(needs, ()))
    for node, below in needs.items():
        for needed in below:
            sorter.add(needed, node)
    try:
        sorter.prepare()
    except CycleError as error:
        cycle = error.args[1][:-1]
        first = cycle.index(next(node for node in needs if node in cycle))
        return (*cycle[first:], *cycle[:first])
    return ()
