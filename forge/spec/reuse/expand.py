"""Merge forge.yaml and its included files into one YAML tree, expanding `repeat` and `extends`."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import reduce

from forge.spec.parser.nodes import MapNode, Node, ScalarNode, at, child
from forge.spec.reuse.counted_lists import with_counted_lists
from forge.spec.reuse.errors import Budget
from forge.spec.reuse.kind_files import kind_config_paths
from forge.spec.reuse.merge import Merger, entries_of, finish
from forge.spec.reuse.paths import rebase
from forge.spec.reuse.repeat import Repeater

_LISTS = ("spec", "lists")


def uses_reuse(root: MapNode) -> bool:
    """Whether a forge.yaml uses `include`, `spec.lists`, `extends`, `remove` or a `kindConfig` path."""
    if "include" in root.entries or at(root, _LISTS) or any(kind_config_paths(root)):
        return True
    return any(child(entry, "extends") or child(entry, "remove") for entry in entries_of(root))


def expand(roots: Sequence[MapNode], substitute: Callable[[ScalarNode], None]) -> Node:
    """Merge the YAML trees of a lab's files into one, and expand `repeat` and `extends`.

    Later files override earlier ones, and the last is forge.yaml. The `spec.lists` are merged first, so that
    a file can add to a list that another repeats over. Repeats come next, so that one of their entries can be
    overridden. `extends` comes last, so that it sees every override. Raises ReuseError.

    *substitute* fills in the inputs of a scalar that must be known this early.
    """
    merger = Merger()
    lists = [found for root in roots if (found := at(root, _LISTS))]
    merged = reduce(lambda base, over: merger.override(base, over, _LISTS), lists) if lists else None
    repeater = Repeater(merged and with_counted_lists(finish(merged, Budget()), substitute))
    trees: list[Node] = []
    for root in roots:
        content = _content(root, is_main=root is roots[-1])
        trees.append(content if root.span.is_compose else repeater.expand(content, {}))
    whole = reduce(lambda base, over: merger.override(base, over, ()), trees)
    result = finish(merger.extend(whole), Budget())
    if any("/" in root.span.file for root in roots):
        rebase(result)
    return result


def _content(root: MapNode, *, is_main: bool) -> MapNode:
    entries = {key: value for key, value in root.entries.items() if key != "include"}
    if isinstance(spec := entries.get("spec"), MapNode):
        sets_root = is_main or root.span.is_compose  # a Compose file's builds may lie above forge.yaml
        dropped = ("lists",) if sets_root else ("lists", "root")
        entries["spec"] = replace(spec, entries={k: v for k, v in spec.entries.items() if k not in dropped})
    return replace(root, entries=entries)
