"""Find cycles in a dependency graph."""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Mapping
from itertools import pairwise


def find_cycles[N: Hashable](needs: Mapping[N, Collection[N]]) -> list[tuple[N, ...]]:
    """Return disjoint cycles, as (a, b, c) for a -> b -> c -> a.

    Of overlapping cycles only one is returned. Nodes that are not keys have no dependencies. Each cycle
    starts at its earliest node in *needs*.
    """
    left = {node: [n for n in below if n in needs] for node, below in needs.items()}
    found: list[tuple[N, ...]] = []
    while left := _drop_acyclic(left):
        cycle = _walk(left)
        found.append(cycle)
        left = {n: below for n, below in left.items() if n not in cycle}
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


def _drop_acyclic[N: Hashable](needs: Mapping[N, Collection[N]]) -> dict[N, list[N]]:
    """Return the part of a dependency graph whose nodes are on a cycle or depend on one.

    It repeatedly removes the nodes without dependencies.
    """
    waiting = {node: sum(n in needs for n in below) for node, below in needs.items()}
    needed_by: dict[N, list[N]] = {}
    for node, below in needs.items():
        for n in below:
            needed_by.setdefault(n, []).append(node)
    free = [node for node, count in waiting.items() if count == 0]
    while free:
        for node in needed_by.get(free.pop(), ()):
            waiting[node] -= 1
            if waiting[node] == 0:
                free.append(node)
    return {node: [n for n in below if waiting.get(n)] for node, below in needs.items() if waiting[node]}


def _walk[N: Hashable](needs: Mapping[N, Collection[N]]) -> tuple[N, ...]:
    """Return a cycle of a dependency graph, found by following each node's first dependency.

    Every node must have a dependency.
    """
    order = {node: position for position, node in enumerate(needs)}
    trail: list[N] = []
    at = next(iter(needs))
    while at not in trail:
        trail.append(at)
        at = next(iter(needs[at]))
    cycle = trail[trail.index(at) :]
    first = min(range(len(cycle)), key=lambda i: order[cycle[i]])
    return tuple(cycle[first:] + cycle[:first])
