"""Node conversion and path lookup."""

from forge.spec.parser.compose import compose
from forge.spec.parser.nodes import Node, ScalarNode, at, child, dotted, plain


def root(text: str) -> Node:
    found = compose(text).root
    assert found is not None
    return found


def test_shared_nodes_convert_to_independent_values() -> None:
    value = plain(root("a: &x [1]\nb: *x\n"))
    assert isinstance(value, dict)
    assert value["a"] == value["b"]
    assert value["a"] is not value["b"]


def test_a_child_is_found_by_key_or_index_and_by_nothing_else() -> None:
    tree = root("a: [1]\n'0': x\n")
    assert child(tree, 0) is None
    assert child(tree, "b") is None
    items = child(tree, "a")
    assert items is not None
    assert child(items, 0) is not None
    assert child(items, -1) is None
    assert child(items, "0") is None


def test_an_empty_path_returns_the_node_itself() -> None:
    tree = root("a: 1")
    assert at(tree, ()) is tree
    found = at(tree, ("a",))
    assert isinstance(found, ScalarNode)
    assert found.value == 1


def test_dotted_path_formatting() -> None:
    assert dotted(("spec", "services", 0, "env", "PATH")) == "spec.services[0].env.PATH"
    assert dotted(()) == ""


def test_source_text_is_kept_after_substitution() -> None:
    tree = root("a: ${env:X}")
    node = at(tree, ("a",))
    assert isinstance(node, ScalarNode)
    node.written, node.value = "${env:X}", "secret"
    assert plain(tree) == {"a": "secret"}
    assert plain(tree, written=True) == {"a": "${env:X}"}
