"""An input has the type that it declares, and its value is never a template."""

import pytest

from forge.plan.facts import RuntimeFacts
from forge.spec.problems import ConfigErrors
from forge.spec.rules.step_links import after_links
from forge.spec.show import show
from forge.stack.expand import expand_step
from forge.stack.template import render_service, scope
from tests.forge.spec.reading import HEAD, KnownFiles, load_text

PLAIN, QUOTED = "${env:X}", '"${env:X}"'
PROPERTY = '"{{ cluster.properties.p }}"'


def lab(step, declared="", value=None, written=QUOTED, **options):
    text = f"""{HEAD}\
  inputs: [{{name: X, {declared}}}]
  secrets: [{{name: key}}]
  clusters:
    - name: c
      stacks: [s]
      properties:
        zones: [a, Bad_Name]
        p: {written}
  stacks:
    s:
      steps:
        - """ + step.replace("\n", "\n          ")
    return load_text(text, environ={} if value is None else {"X": value}, **options)


def rendered(loaded):
    environment = loaded.environment
    values = scope(environment, RuntimeFacts(), environment.spec.clusters[0], "s")
    return [one.step for one in expand_step(environment.spec.stacks["s"].steps[0], lambda: values)]


def helm(value):
    return f"type: helm\nrelease: r\nchart: c\nvalues:\n  v: {value}\n  podLabels:\n    l: {value}"


def refused(*arguments, **options):
    with pytest.raises(ConfigErrors) as raised:
        lab(*arguments, **options)
    return [f"{problem.code} {problem.message}" for problem in raised.value.problems]


@pytest.mark.parametrize("written", [PLAIN, QUOTED])
@pytest.mark.parametrize("through_a_property", [False, True])
@pytest.mark.parametrize(
    ("declared", "value", "passed", "text"),
    [
        ("type: string", "8412345", "8412345", "8412345"),
        ("type: string, default: 1.30", None, "1.30", "1.30"),
        ("type: string", "", "", ""),
        ("type: integer", "1000650000", 1000650000, "1000650000"),
        ("type: number", "0.50", 0.5, "0.50"),
        ("type: boolean", "Yes", True, "true"),
        ("default: false", None, False, "false"),
        ("default: true", "0", False, "false"),
    ],
)
def test_a_typed_input_reaches_a_chart_in_its_type(
    declared, value, passed, text, written, through_a_property
):
    loaded = lab(helm(PROPERTY if through_a_property else written), declared, value, written)
    assert repr(rendered(loaded)[0].values) == repr({"v": passed, "podLabels": {"l": text}})
    assert loaded.warnings == ()


@pytest.mark.parametrize(
    ("written", "value", "is_doubtful"),
    [
        *((PLAIN, value, True) for value in ("8412345", "1.30", "0x10", "12e3")),
        *((PLAIN, value, False) for value in ("3", "1.29", "false", "16-alpine")),
        (QUOTED, "false", True),
        (QUOTED, "123456789", False),
        ("${env:X} != disabled", "disabled", True),
    ],
)
def test_an_untyped_input_that_a_chart_would_misread_is_named(written, value, is_doubtful):
    paths = [problem.path for problem in lab(helm(written), "", value).warnings if problem.code == "FG0136"]
    assert ("spec.stacks.s.steps[0].values.v" in paths) == is_doubtful


@pytest.mark.parametrize("written", [PLAIN, QUOTED])
def test_other_fields_get_the_type_that_they_need(written):
    (step,) = rendered(
        lab(f"type: deployment\nname: d\nimage: {written}\nreplicas: {written}", "type: integer, default: 2")
    )
    assert (step.image, step.replicas) == ("2", 2)


@pytest.mark.parametrize(
    ("declared", "value"), [("type: integer", "1.5"), ("type: number", "hazel"), ("default: true", "walnut")]
)
def test_a_value_of_another_type_is_refused_and_not_shown(declared, value):
    problems = refused(helm(PLAIN), declared, value)
    assert all(
        problem.startswith("FG0134 the input X must be") and value not in problem.split()
        for problem in problems
    )


@pytest.mark.parametrize(
    "value", ["Xk3{{fQ2mZr7}}Lp", "Xk3{{", '{{{"Xk3"}}}', "{{ cluster.name }}Xk3", "Xk3{"]
)
def test_a_value_with_braces_stays_text(value):
    step = "{type: exec, command: [echo, '${env:X}{{ cluster.name }}', " + PROPERTY + "]}"
    loaded = lab(step + "\n", "", value)
    assert rendered(loaded)[0].command == ("echo", f"{value}c", value)
    service = (
        f"{HEAD}  inputs: [{{name: X, secret: true}}]\n  services: [{{name: a, command: [echo, {QUOTED}]}}]"
    )
    loaded = load_text(service, environ={"X": value})
    assert (
        render_service(loaded.environment.spec.services[0], loaded.environment, RuntimeFacts()).command[1]
        == value
    )
    assert "Xk3" not in show(loaded, resolved=True)


@pytest.mark.parametrize("written", [PLAIN, QUOTED])
@pytest.mark.parametrize(
    ("value", "runs"), [("1", True), ("True", True), ("on", True), ("0", False), ("", False), ("No", False)]
)
def test_when_takes_the_usual_spellings(written, value, runs):
    assert bool(rendered(lab(f"type: exec\ncommand: [a]\nwhen: {written}", "", value))) == runs


@pytest.mark.parametrize(
    "step",
    [
        "{type: manifest, path: '${env:X}', when: '${env:X}'}",
        "{type: manifest, path: ../../outside.yaml, when: '{{ cluster.name }} == other'}",
        "{type: for-each, property: zones, when: false, steps: [{type: manifest, path: missing.yaml}]}",
    ],
)
def test_a_skipped_step_has_no_path_checked(step):
    assert lab(step, "", "", files=KnownFiles({})).warnings == ()


def test_names_read_the_item_and_the_cluster():
    inner = "{type: helm, release: '{{ cluster.name }}-{{ item }}', namespace: '{{ item }}', chart: c}"
    assert refused(f"{{type: for-each, property: zones, steps: [{inner}]}}", "", "a")[0].startswith(
        'FG0110 in cluster "c", "c-Bad_Name" is not a valid name'
    )
    steps = rendered(lab(f"{{type: for-each, property: p, steps: [{inner}]}}", written="[a, b]"))
    assert [(step.release, step.namespace) for step in steps] == [("c-a", "a"), ("c-b", "b")]
    assert refused("{type: namespace, name: '{{ network.dnsZone }}'}", "", "a") == [
        "FG0110 a name cannot read network"
    ]


def test_only_a_secrets_data_can_hold_a_generated_secret():
    lab("{type: secret, name: s, data: {k: 'gcm {{ secrets.key }} 128'}}", "", "a")
    (problem,) = refused("{type: configmap, name: s, data: {k: '{{ secrets.key }}'}}", "", "a")
    assert problem == "FG0131 {{ secrets.key }}: this field cannot hold a secret"


@pytest.mark.parametrize(("count", "awaited"), [(0, {"hub"}), (2, {"hub", "w1", "w2"})])
def test_a_count_of_0_breaks_no_after(count, awaited):
    step = "{type: exec, command: [a]}"
    loaded = load_text(f"""{HEAD}\
  lists: {{workers: {{count: {count}}}}}
  clusters:
    - {{name: hub, stacks: [install, register]}}
    - {{name: tester, stacks: [check]}}
    - {{repeat: i in lists.workers, name: "w{{{{ i }}}}", stacks: [join]}}
  stacks:
    install: {{steps: [{step}]}}
    join: {{steps: [{step}]}}
    register: {{steps: [{{repeat: i in lists.workers, type: exec, command: [a]}}]}}
    check: {{after: [join, register], steps: [{step}]}}
""")
    assert {link.source.cluster for link in after_links(loaded.environment)} == awaited
