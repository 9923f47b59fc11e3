"""The type in which a property or a for-each item reaches a chart."""

import pytest

from forge.plan.facts import RuntimeFacts
from forge.spec.problems import ConfigErrors
from forge.stack.expand import expand_step
from forge.stack.template import scope
from tests.forge.spec.reading import HEAD, load_text

P = '"{{ cluster.properties.p }}"'


def rendered(written, step):
    lab = f"  clusters: [{{name: c, properties: {{p: {written}}}, stacks: [s]}}]\n  stacks: {{s: {{steps: [{step}]}}}}\n"
    environment = load_text(HEAD + lab).environment
    values = scope(environment, RuntimeFacts(), environment.spec.clusters[0], "s")
    return [one.step for one in expand_step(environment.spec.stacks["s"].steps[0], lambda: values)]


def helm(values):
    return f"{{type: helm, release: r, chart: ./chart, values: {values}}}"


@pytest.mark.parametrize(
    ("written", "passed"),
    [
        ("false", False), ("3", 3), ("-999999", -999999), ("0.5", 0.5),
        ('"false"', "false"), ('"3"', "3"), ("1000000", "1000000"), ("0755", "0755"),
        ("1.30", "1.30"), ("1.0", "1.0"), ("12e3", "12e3"), ("0.00001", "0.00001"),
        ("[a, 1, 1.10]", ["a", 1, "1.10"]), ("[]", []),
        ("{on: true, podLabels: {shard: 1}}", {"on": True, "podLabels": {"shard": "1"}}),
    ],
)  # fmt: skip
def test_a_whole_value(written, passed):
    (step,) = rendered(written, helm(f"{{v: {P}}}"))
    assert repr(step.values["v"]) == repr(passed)


@pytest.mark.parametrize(
    "key",
    ["annotations", "podAnnotations", "commonLabels", "nodeSelector", "env", "extraEnv", "extraEnvVars"],
)
def test_below_these_keys_all_is_text(key):
    (step,) = rendered("false", helm(f"{{{key}: [{{value: {P}}}], other: {P}}}"))
    assert step.values == {key: [{"value": "false"}], "other": False}


def test_a_part_of_a_value_is_text_as_it_was_typed():
    (step,) = rendered("1.30", helm('{image: "app:{{ cluster.properties.p }}"}'))
    assert step.values == {"image": "app:1.30"}


def test_an_item_keeps_its_type():
    inner = helm('{v: "{{ item.on }}"}')
    steps = rendered("[{on: false}, {on: 2}]", f"{{type: for-each, property: p, steps: [{inner}]}}")
    assert [step.values["v"] for step in steps] == [False, 2]


def test_other_steps_get_text():
    (step,) = rendered("false", f"{{type: configmap, name: c, data: {{v: {P}}}}}")
    assert step.data == {"v": "false"}


@pytest.mark.parametrize(
    ("written", "step"),
    [
        ("[a]", helm('{v: "x{{ cluster.properties.p }}"}')),
        ("null", helm(f"{{v: {P}}}")),
        ("[a]", f"{{type: configmap, name: c, data: {{v: {P}}}}}"),
    ],
)
def test_what_cannot_be_passed_fails_validation(written, step):
    with pytest.raises(ConfigErrors) as raised:
        rendered(written, step)
    assert [problem.code for problem in raised.value.problems] == ["FG0131"]
