"""A JSON patch is safe to repeat, and taking a patch back restores only what still has its value."""

import jsonpatch
import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.stack.patches.json_patch import first_failure, needed_operations
from forge.stack.patches.overwrites import overwrites, restored
from tests.forge.spec.reading import problems


def add(path, *values):
    return [{"op": "add", "path": path, "value": value} for value in values]


def needed(operations, live):
    """Ask a server that stores everything as it is written. tests/real/test_forge_patches.py has a real one."""
    return needed_operations(operations, live, lambda operation: jsonpatch.apply_patch(live, [operation]))


LIVE = {"args": ["--set", "a"], "ports": [{"port": 80, "protocol": "TCP"}], "size": 1}


@pytest.mark.parametrize(
    ("operations", "changed"),
    [
        (add("/args/-", "--v"), {"args": ["--set", "a", "--v"]}),
        (add("/args/-", "--set", "b"), {"args": ["--set", "a", "--set", "b"]}),
        (add("/args/0", "--v"), {"args": ["--v", "--set", "a"]}),
        (add("/ports/-", {"port": 80, "protocol": "TCP"}), {}),
        (add("/ports/-", {"port": 80}), {"ports": [*LIVE["ports"], {"port": 80}]}),
        ([{"op": "remove", "path": "/absent"}], {}),
        (
            [{"op": "test", "path": "/size", "value": 1}, {"op": "replace", "path": "/size", "value": 2}],
            {"size": 2},
        ),
        ([*add("/new", []), *add("/new/-", 1)], {"new": [1]}),
    ],
)
def test_a_json_patch_does_its_work_once(operations, changed):
    patched = jsonpatch.apply_patch(LIVE, needed(operations, LIVE))
    assert patched == LIVE | changed
    assert needed(operations, patched) == []


def test_a_refused_replacement_means_another_item():
    operations = add("/ports/-", {"port": 80})
    assert needed_operations(operations, LIVE, lambda _: None) == operations


@pytest.mark.parametrize(
    ("fields", "is_refused"),
    [
        ("resource: node/a, patch: {status: {capacity: {gpu: '4'}}}", True),
        ("resource: nodes, patch: [{op: add, path: /status/capacity/gpu, value: '4'}]", True),
        ("resource: node/a, patch: [{op: remove, path: /status}]", True),
        ("resource: node/a, patch: {status: {}, spec: {unschedulable: true}}", False),
        ("resource: node/a, patch: [{op: add, path: /status, value: {}}]", False),
        ("resource: node/a, patch: [{op: test, path: /status/phase, value: a}]", False),
        ("resource: cm/a, patch: [{op: add, path: /data/status, value: a}]", False),
    ],
)
def test_a_patch_of_status_is_refused(fields, is_refused):
    found = problems(f"  stacks: {{s: {{steps: [{{type: patch, {fields}}}]}}}}\n")
    assert ("FG0138" in str(found)) is is_refused


@pytest.mark.parametrize(
    ("added", "later"),
    [("--a true", "--b true"), ("--a true --b true", "--c true"), ("--a", "--b true")],
)
def test_a_flag_is_taken_back_with_its_own_value(added, later):
    changes = list(overwrites({"args": ["true"]}, {"args": ["true", *added.split()]}))
    assert restored({"args": f"true {added} {later}".split()}, changes) == {"args": ["true", *later.split()]}


@pytest.mark.parametrize(
    ("fields", "is_valid"),
    [
        ("resource: cm/a, patch: [{op: remove, path: /data/0}]", True),
        ("resource: cm/a, patch: [{op: remove, path: /spec/args/0}]", False),
        ("resource: cm/a, patch: [{op: move, from: /a, path: /b}]", False),
        ("resource: cm/a, patch: [{op: add, path: /b}]", False),
        ("resource: cm/a, patch: '{}'", False),
        ("resource: cm, namespace: a, patch: {a: b}", False),
        ("resource: cm/a, selector: a=b, patch: {a: b}", False),
        ("resource: nodes, patch: {a: b}", True),
        ("resource: cm, selector: a=b, patch: {a: b}", True),
    ],
)
def test_a_patch_that_cannot_be_repeated_is_refused(fields, is_valid):
    assert len(problems(f"  stacks: {{s: {{steps: [{{type: patch, {fields}}}]}}}}\n")) == (not is_valid)


SCALARS = st.sampled_from([1, 2, "a"])
OBJECTS = st.dictionaries(
    st.sampled_from("abc"),
    st.recursive(
        SCALARS | st.lists(SCALARS, unique=True), lambda inner: st.dictionaries(st.sampled_from("abc"), inner)
    ),
)


@given(OBJECTS, OBJECTS)
def test_taking_a_patch_back_gives_the_original(before, after):
    assert restored(after, overwrites(before, after)) == before


@pytest.mark.parametrize(
    ("before", "after", "later", "left"),
    [
        pytest.param({"a": 1}, {"a": 2}, {"a": 3}, {"a": 3}, id="a value set since"),
        pytest.param({}, {"m": {"a": 1}}, {"m": {"a": 1, "b": 2}}, {"m": {"b": 2}}, id="a key added since"),
        pytest.param({"l": [1]}, {"l": [1, 2]}, {"l": [0, 1, 2, 3]}, {"l": [0, 1, 3]}, id="items added since"),
        pytest.param(
            {"l": [{"name": "a"}, {"name": "b"}]}, {"l": [{"name": "b"}]},
            {"l": [{"name": "b", "x": 1}]}, {"l": [{"name": "a"}, {"name": "b", "x": 1}]}, id="a deleted container",
        ),
    ],
)  # fmt: skip
def test_what_others_have_changed_since_stays(before, after, later, left):
    assert restored(later, overwrites(before, after)) == left


def test_a_failed_operation_is_named_without_its_value():
    operations = [*add("/size", 2), {"op": "test", "path": "/size", "value": "hazel"}]
    assert first_failure(operations[:1], LIVE) == ""
    assert first_failure(operations, LIVE) == "`test` of /size does not fit the object"
