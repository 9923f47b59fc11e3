"""Read unquoted numbers and booleans in `env` as strings, as Docker Compose does.

This works on YAML nodes so that the spelling survives: `1.10` must not become `1.1`.
"""

from __future__ import annotations

from dataclasses import replace

from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, at, child


def quote_env_values(root: Node) -> None:
    """Convert the `env` values of services and steps in place."""
    _quote_in(at(root, ("spec", "services")))
    stacks = at(root, ("spec", "stacks"))
    for stack in stacks.entries.values() if isinstance(stacks, MapNode) else ():
        _quote_in(child(stack, "steps"))


def _quote_in(owners: Node | None) -> None:
    for owner in owners.items if isinstance(owners, ListNode) else ():
        if isinstance(owner, MapNode) and isinstance(env := child(owner, "env"), MapNode):
            # Copy the mapping: an alias may share it with a field that needs the numbers.
            owner.entries["env"] = replace(env, entries={k: _quote(v) for k, v in env.entries.items()})
        _quote_in(child(owner, "steps"))


def _quote(node: Node) -> Node:
    if isinstance(node, ScalarNode) and isinstance(node.value, (int, float)):
        return replace(node, value=node.text)
    return node
