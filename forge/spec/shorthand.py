"""Read unquoted numbers and booleans in variables and commands as strings.

This works on YAML nodes so that the spelling survives: `1.10` must not become `1.1`.
"""

from dataclasses import replace

from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, at, child
from forge.spec.redaction.spans import COMMAND_KEYS
from forge.spec.written_fields import written_steps


def quote_env_values(root: Node) -> None:
    """Turn unquoted numbers and booleans into strings in `env`, commands, defaults and conditions.

    The tree is changed in place.
    """
    _quote_in(at(root, ("spec", "services")))
    images = at(root, ("spec", "images"))
    for image in images.items if isinstance(images, ListNode) else ():
        _quote_values(child(image, "build"), "args")
        _quote_words(image)
        _quote_condition(image)
    inputs = at(root, ("spec", "inputs"))
    for entry in inputs.items if isinstance(inputs, ListNode) else ():
        if isinstance(entry, MapNode) and "default" in entry.entries:
            entry.entries["default"] = _quote(entry.entries["default"])
    for step in written_steps(root):
        _quote_condition(step)
    stacks = at(root, ("spec", "stacks"))
    for stack in stacks.entries.values() if isinstance(stacks, MapNode) else ():
        _quote_in(child(stack, "steps"))


def _quote_condition(owner: Node) -> None:
    when = child(owner, "when")
    if not isinstance(owner, MapNode) or not isinstance(when, ScalarNode) or isinstance(when.value, bool):
        return
    # An input that is empty means false. Unquoted, YAML would read it as no condition at all.
    is_empty = when.written is not None and not when.text.strip()
    owner.entries["when"] = replace(when, value=False) if is_empty else _quote(when)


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
