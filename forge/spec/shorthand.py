"""Read unquoted numbers and booleans in variables and commands as strings.

This works on YAML nodes so that the spelling survives: `1.10` must not become `1.1`.
"""

from dataclasses import replace

from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, at, child
from forge.spec.redaction.spans import COMMAND_KEYS


def quote_env_values(root: Node) -> None:
    """Turn unquoted numbers and booleans into strings in `env`, commands and build arguments.

    The tree is changed in place.
    """
    _quote_in(at(root, ("spec", "services")))
    images = at(root, ("spec", "images"))
    for image in images.items if isinstance(images, ListNode) else ():
        _quote_values(child(image, "build"), "args")
        _quote_words(image)
    stacks = at(root, ("spec", "stacks"))
    for stack in stacks.entries.values() if isinstance(stacks, MapNode) else ():
        _quote_in(child(stack, "steps"))


def _quote_in(owners: Node | None) -> None:
    for owner in owners.items if isinstance(owners, ListNode) else ():
        _quote_values(owner, "env")
        _quote_words(owner)
        _quote_words(child(owner, "healthCheck"))
        _quote_in(child(owner, "steps"))


def _quote_values(owner: Node | None, field: str) -> None:
    if isinstance(owner, MapNode) and isinstance(values := child(owner, field), MapNode):
        # Copy the mapping: an alias may share it with a field that needs the numbers.
        owner.entries[field] = replace(values, entries={k: _quote(v) for k, v in values.entries.items()})


def _quote_words(owner: Node | None) -> None:
    for field in COMMAND_KEYS:
        if isinstance(owner, MapNode) and isinstance(words := child(owner, field), ListNode):
            owner.entries[field] = replace(words, items=[_quote(word) for word in words.items])


def _quote(node: Node) -> Node:
    if isinstance(node, ScalarNode) and isinstance(node.value, (int, float)):
        return replace(node, value=node.text)
    return node
