"""Order between clusters, from `after` and from files."""

import pytest

from forge.plan.values import Desired, Key
from forge.stack.order.dependencies import with_dependencies
from forge.stack.order.flatten import flatten
from tests.forge.spec.reading import HEAD, load_text, problems

FILE = ".forge/runtime/out/b.yaml"
TRUE = "{type: exec, command: ['true']}"
WRITE = "{type: template-file, source: t, target: '.forge/runtime/out/{{ cluster.name }}.yaml'}"
READ = f"{{type: manifest, path: {FILE}}}"


def lab(clusters, **stacks):
    """A stack is its steps, or a pair of `after` and its steps."""
    text = "  clusters:\n"
    for name, own in clusters.items():
        text += f"    - {{name: {name}, stacks: [{own}], properties: {{all: [b]}}}}\n"
    text += "  stacks:\n"
    for name, stack in stacks.items():
        after, steps = stack if isinstance(stack, tuple) else ("", stack)
        text += f"    {name}: {{after: [{after}], steps: [{steps}]}}\n"
    return text


def crossings(text, edges="needs"):
    """The dependencies between steps of different clusters, as `a/stack/01 b/stack/02`."""
    spec = load_text(HEAD + text).environment
    steps = flatten(spec)
    desired = {key: Desired(key, "", "f", step) for key, step in steps}
    desired |= {(key := Key("cluster", c.name)): Desired(key, "", "f", None) for c in spec.spec.clusters}
    return {
        f"{key.name.partition('-')[0]} {other.name.partition('-')[0]}"
        for key, one in with_dependencies(spec, desired, steps).items()
        for other in (one.follows if edges == "follows" else [need.key for need in one.needs])
        if other.kind == "step" and other.cluster != key.cluster
    }


def test_hub_spokes_hub():
    clusters = {"hub": "mint, accept", "a": "join", "b": "join"}
    text = lab(clusters, mint=f"{TRUE}, {TRUE}", join=("hub/mint", TRUE), accept=("join", TRUE))
    order = {
        "a/join/01 hub/mint/02",
        "b/join/01 hub/mint/02",
        "hub/accept/01 a/join/01",
        "hub/accept/01 b/join/01",
    }
    assert crossings(text) == order
    assert crossings(text, "follows") >= order


def test_a_shared_stack_can_run_on_one_cluster_first():
    assert crossings(lab({"a": "s", "b": "s"}, s=("b/s", TRUE))) == {"a/s/01 b/s/01"}


@pytest.mark.parametrize(
    "reader",
    [
        READ,
        "{type: manifest, path: .forge/runtime/out}",
        "{type: kustomize, path: ./.forge/runtime/out/}",
        f"{{type: template-manifest, path: {FILE}}}",
        f"{{type: template-file, source: {FILE}, target: copy}}",
        f"{{type: delete, path: {FILE}}}",
        f"{{type: secret, name: s, files: {{k: {FILE}}}}}",
        f"{{type: configmap, name: s, files: {{k: {FILE}}}}}",
        f"{{type: helm, release: r, chart: c, valuesFiles: [{FILE}]}}",
        "{type: helm, release: r, chart: .forge/runtime/out}",
        f"{{type: http-wait, url: 'https://x.test', ca: {FILE}, timeout: 1s}}",
        f"{{type: exec, command: [x], reads: [{FILE}]}}",
        f"{{type: exec, command: [x, {FILE}]}}",
        f"{{type: exec, command: [x, --file={FILE}]}}",
        f"{{type: exec, command: [x], env: {{F: {FILE}}}}}",
        "{type: for-each, property: all, steps: [{type: manifest, path: '.forge/runtime/out/{{ item }}.yaml'}]}",
    ],
)
def test_every_reader_waits_and_follows(reader):
    text = lab({"a": "r", "b": "w"}, r=reader, w=WRITE)
    assert crossings(text) == crossings(text, "follows") == {"a/r/01 b/w/01"}


@pytest.mark.parametrize(
    "writer",
    [
        f"{{type: kubeconfig, serviceAccount: s, namespace: n, target: {FILE}}}",
        f"{{type: exec, command: [x], writes: [{FILE}]}}",
        f"{{type: for-each, property: all, steps: [{WRITE.replace('cluster.name', 'item')}]}}",
    ],
)
def test_every_writer_is_awaited(writer):
    assert crossings(lab({"a": "r", "b": "w"}, r=READ, w=writer)) == {"a/r/01 b/w/01"}


def test_clusters_exchange_files_within_one_stack():
    both = f"{WRITE}, {{type: manifest, path: .forge/runtime/out}}"
    assert crossings(lab({"a": "s", "b": "s"}, s=both)) == {"a/s/02 b/s/01", "b/s/02 a/s/01"}


def test_a_file_that_may_not_be_read_makes_no_cycle():
    text = lab({"a": "r", "b": "w"}, r="{type: manifest, path: .forge/runtime/out}", w=("a/r", WRITE))
    assert crossings(text) == {"b/w/01 a/r/01"}


def test_a_cycle_names_every_link():
    (problem,) = problems(lab({"a": "r, s", "b": "w"}, r=READ, s=TRUE, w=("a/s", WRITE)))
    assert (problem.code, problem.path) == ("FG0170", "spec.stacks.r.steps[0].path")
    assert problem.message == (
        f"steps wait for each other: a/r reads {FILE} from b/w, b/w runs after a/s, a/s is listed after a/r"
    )


MINT = "{type: exec, command: [x], capture: k, secret: true}"
USE = "{type: exec, command: [x], env: {K: '{{ captures.b.k }}'}}"


@pytest.mark.parametrize(
    ("first", "second", "code"),
    [
        pytest.param(("b/w", TRUE), ("r", TRUE), "FG0170", id="after each other"),
        pytest.param(USE, ("r", MINT), "FG0170", id="after and a capture"),
        pytest.param(("b/r", TRUE), TRUE, "FG0121", id="the stack of another cluster"),
        pytest.param(("b/w", TRUE), "", "FG0105", id="after an empty stack"),
        pytest.param("{type: exec, command: [x, '{{ captures.b.k }}']}", MINT, "FG0171", id="a secret argument"),
        pytest.param("{type: exec, command: [x], secret: true}", TRUE, "FG0105", id="nothing to keep secret"),
        pytest.param("{type: exec, command: [x], nodes: all, capture: k}", TRUE, "FG0104", id="many outputs"),
        pytest.param("{type: exec, command: [x], writes: [../x]}", TRUE, "FG0112", id="a file outside"),
        pytest.param("{type: wait, resource: pod/x, selector: a, condition: ready, timeout: 1s}", TRUE, "FG0104", id="name and selector"),
        pytest.param("{type: secret, name: s, labels: {dev.praxis.forge/managed: x}}", TRUE, "FG0104", id="Forge's label"),
        pytest.param("{type: secret, name: s, labels: {a: b c}}", TRUE, "FG0104", id="a label value"),
    ],
)  # fmt: skip
def test_a_mistake_is_reported(first, second, code):
    assert [problem.code for problem in problems(lab({"a": "r", "b": "w"}, r=first, w=second))] == [code]
