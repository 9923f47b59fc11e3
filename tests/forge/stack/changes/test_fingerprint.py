"""A step's fingerprint changes exactly when its inputs do."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from forge.errors import OperationFailed
from forge.plan.facts import RuntimeFacts
from forge.plan.values import Key
from forge.stack import step_kind as kind
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.forge.stack.step_lab import StepLab

FOR_EACH = """{type: for-each, property: zones, steps: [
  {type: capture, resource: svc/a, jsonpath: "{.x}", key: "z-{{ item }}", timeout: 1s, interval: 1s},
  {type: template-manifest, path: "t.yaml"}]}"""


@pytest.fixture
def lab(tmp_path: Path) -> StepLab:
    lab = StepLab(tmp_path, lambda name: FakeKube(FakeCluster(), name))
    lab.write("m.yaml", "kind: X\n")
    lab.write("dir/a.yaml", "kind: A\n")
    lab.write("t.yaml", "a: {{ captures.east.z-a }}\n")
    lab.write("chart/Chart.yaml", "name: c\n")
    lab.write("run.sh", "true\n")
    return lab


def fingerprint(lab: StepLab, step: str, facts: RuntimeFacts | None = None) -> str:
    context = lab.context() if facts is None else replace(lab.context(), facts=facts)
    (desired,) = kind.desire(lab.spec(step.replace("\n", " ")), context)
    return desired.fingerprint


@pytest.mark.parametrize(
    ("one", "other"),
    [
        pytest.param("{type: exec, command: [a]}", "{type: exec, command: [b]}", id="argument"),
        pytest.param("{type: exec, command: [a]}", "{type: exec, command: [a], env: {X: y}}", id="variable"),
        pytest.param(
            "{type: exec, command: [a]}", "{type: exec, command: [a], when: 'a == b'}", id="left out"
        ),
        pytest.param("{type: service, name: a, port: 1}", "{type: service, name: a, port: 2}", id="port"),
        pytest.param(
            "{type: configmap, name: a, data: {k: v}}", "{type: secret, name: a, data: {k: v}}", id="type"
        ),
    ],
)
def test_different_steps_have_different_fingerprints(lab: StepLab, one: str, other: str) -> None:
    assert fingerprint(lab, one) != fingerprint(lab, other)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        pytest.param(
            "{type: exec, command: [a]}", "{type: exec, command: [a], retries: 3, timeout: 9s}", id="patience"
        ),
        pytest.param(
            "{type: exec, command: [a]}",
            "{type: exec, command: [a], when: 'a == a'}",
            id="a condition that holds",
        ),
        pytest.param(
            "{type: exec, command: [east]}",
            "{type: exec, command: ['{{ cluster.name }}']}",
            id="written out or rendered",
        ),
    ],
)
def test_equivalent_steps_have_the_same_fingerprint(lab: StepLab, one: str, other: str) -> None:
    assert fingerprint(lab, one) == fingerprint(lab, other)


@pytest.mark.parametrize(
    ("step", "path"),
    [
        ("{type: manifest, path: m.yaml}", "m.yaml"),
        ("{type: manifest, path: dir}", "dir/new/b.yaml"),
        ("{type: kustomize, path: dir}", "dir/kustomization.yaml"),
        ("{type: configmap, name: a, files: {f: m.yaml}}", "m.yaml"),
        ("{type: secret, name: a, files: {f: m.yaml}}", "m.yaml"),
        ("{type: delete, path: m.yaml}", "m.yaml"),
        ("{type: template-file, source: m.yaml, target: .forge/x}", "m.yaml"),
        ("{type: template-manifest, path: m.yaml}", "m.yaml"),
        ("{type: helm, release: r, chart: chart, version: '1'}", "chart/templates/a.yaml"),
        ("{type: exec, command: [sh, run.sh]}", "run.sh"),
        ("{type: http-wait, url: 'https://a/', ca: m.yaml, timeout: 1s}", "m.yaml"),
    ],
)
def test_every_file_read_is_an_input(lab: StepLab, step: str, path: str) -> None:
    before = fingerprint(lab, step)
    assert before
    assert fingerprint(lab, step) == before
    lab.write(path, "kind: Changed\n")
    assert fingerprint(lab, step) not in ("", before)


def test_a_pending_value_defers_the_fingerprint(lab: StepLab) -> None:
    capture = '{type: capture, resource: svc/a, jsonpath: "{.x}", key: ip, timeout: 1s, interval: 1s}'
    spec = lab.spec(capture, '{type: exec, command: [echo, "{{ captures.east.ip }}"]}')
    _, unknown = kind.desire(spec, lab.context())
    assert unknown.fingerprint == ""
    with pytest.raises(OperationFailed, match=r"captures\.east\.ip"):
        lab.settled(spec, unknown.key)
    known = replace(lab.context(), facts=RuntimeFacts(captures={"east": {"ip": "1"}}))
    settled = kind.resolve(spec, known, unknown)
    assert settled.fingerprint
    other = replace(lab.context(), facts=RuntimeFacts(captures={"east": {"ip": "2"}}))
    assert kind.resolve(spec, other, unknown).fingerprint != settled.fingerprint


def test_a_steps_own_captures_are_not_inputs(lab: StepLab) -> None:
    before = fingerprint(lab, FOR_EACH, RuntimeFacts())
    assert before
    assert fingerprint(lab, FOR_EACH, RuntimeFacts(captures={"east": {"z-a": "10.0.0.1"}})) == before
    lab.write("t.yaml", "other: {{ captures.east.z-a }}\n")
    assert fingerprint(lab, FOR_EACH, RuntimeFacts()) != before


def test_only_the_hash_of_a_generated_secret_is_an_input(lab: StepLab) -> None:
    step = "{type: secret, name: a, secrets: {k: token}}"
    one = fingerprint(lab, step, RuntimeFacts(secrets={"token": "aa"}))
    assert fingerprint(lab, step, RuntimeFacts(secrets={"token": "bb"})) != one
    assert fingerprint(lab, step, RuntimeFacts()) == ""


def test_the_pool_is_an_input(lab: StepLab) -> None:
    step = "{type: metallb-auto-pool, name: p}"
    assert fingerprint(lab, step, RuntimeFacts(pools={"east": ("a-b",)})) != fingerprint(
        lab, step, RuntimeFacts(pools={"east": ("c-d",)})
    )


def test_a_missing_file_defers_the_fingerprint_and_fails_later(lab: StepLab) -> None:
    spec = lab.spec("{type: manifest, path: none.yaml}")
    (desired,) = kind.desire(spec, lab.context())
    assert desired.fingerprint == ""
    with pytest.raises(OperationFailed, match="FG0732"):
        lab.settled(spec, desired.key)


def test_a_non_list_property_is_reported(lab: StepLab) -> None:
    capture = '{type: capture, resource: svc/a, jsonpath: "{.x}", key: p, timeout: 1s, interval: 1s}'
    spec = lab.spec(
        capture, '{type: for-each, property: "{{ captures.east.p }}", steps: [{type: exec, command: [echo]}]}'
    )
    known = replace(lab.context(), facts=RuntimeFacts(captures={"east": {"p": "region"}}))
    with pytest.raises(OperationFailed, match="FG0747"):
        kind.resolve(spec, known, kind.desire(spec, known)[1])


def test_an_oversized_list_is_reported(lab: StepLab) -> None:
    spec = lab.spec("{type: for-each, property: zones, steps: [{type: exec, command: [echo]}]}")
    (east,) = spec.spec.clusters
    long = east.model_copy(update={"properties": {"zones": [str(n) for n in range(257)]}})
    spec = spec.model_copy(update={"spec": spec.spec.model_copy(update={"clusters": (long,)})})
    with pytest.raises(OperationFailed, match="at most 256 items"):
        lab.settled(spec, Key("step", "east/base/01-for-each"))


@pytest.mark.parametrize(
    ("content", "why"),
    [
        (b"\xff", "not UTF-8 text"),
        (b"{{ cluster.properties.nothing }}", r"in m\.yaml"),
        (b"{{ open", r"in m\.yaml"),
    ],
)
def test_a_template_that_cannot_be_rendered_is_named(lab: StepLab, content: bytes, why: str) -> None:
    lab.write("m.yaml", content)
    spec = lab.spec("{type: template-manifest, path: m.yaml}")
    with pytest.raises(OperationFailed) as caught:
        lab.settled(spec, Key("step", "east/base/01-template-manifest"))
    assert re.search(why, caught.value.what)


def test_an_invalid_placeholder_falls_back_to_the_unrendered_step(lab: StepLab) -> None:
    step = """{type: for-each, property: zones, steps: [
      {type: capture, resource: svc/a, jsonpath: "{.x}", key: sum, timeout: 1s, interval: 1s},
      {type: url, url: "https://x/", sha256: "{{ captures.east.sum }}"}]}"""
    before = fingerprint(lab, step)
    assert before
    assert fingerprint(lab, step.replace("https://x/", "https://y/")) not in ("", before)


def test_step_descriptions_in_a_plan(lab: StepLab) -> None:
    (desired,) = kind.desire(
        lab.spec('{type: template-file, source: m.yaml, target: ".forge/{{ cluster.name }}/x"}'),
        lab.context(),
    )
    assert (str(desired.key), desired.name, desired.in_place) == (
        "step/east/base/01-template-file",
        ".forge/east/x",
        True,
    )
    assert "token" not in repr(desired)


def test_required_programs_are_known_in_advance(lab: StepLab) -> None:
    spec = lab.spec(
        "{type: helm, release: r, chart: c, version: '1'}",
        "{type: for-each, property: zones, steps: [{type: exec, command: [terraform, x]}]}",
        "{type: exec, command: [./own.sh]}",
        '{type: exec, command: [west-only], when: "{{ cluster.name }} == west"}',
    )
    assert kind.tools(spec) == {"helm": "step/east/base/01-helm", "terraform": "step/east/base/02-for-each"}
    missing = kind.missing_tool(spec, lambda program: None if program == "helm" else f"/bin/{program}")
    assert missing is not None
    assert (missing.code, missing.exit_code, missing.changed) == ("FG0741", 7, False)
    assert "step/east/base/01-helm" in missing.why
    assert kind.missing_tool(spec, lambda program: program) is None
    assert kind.missing_tool(spec, lambda _: None, among=()) is None


@pytest.mark.parametrize("field", ["resources", "bases", "components", "transformers"])
@pytest.mark.parametrize(
    ("edited", "changes"), [("base/a.yaml", True), ("../outer/a.yaml", True), ("m.yaml", False)]
)
def test_kustomize_bases_are_inputs(lab, field, edited, changes):
    lab.write("overlay/kustomization.yaml", f"{field}: [../base, 'https://remote.test/base']")
    lab.write("base/Kustomization", "resources: [a.yaml, ../../outer, ../overlay]")
    lab.write("../outer/kustomization.yml", "{broken")
    lab.write(edited, "one")
    before = fingerprint(lab, "{type: kustomize, path: overlay}")
    lab.write(edited, "two")
    assert before
    assert (fingerprint(lab, "{type: kustomize, path: overlay}") != before) is changes


@pytest.mark.parametrize(
    ("step", "recorded"),
    [
        ("{type: helm, release: r, chart: chart, version: '1'}", "3af353a0bef574cf4307c46bc6af1bb6"),
        ("{type: secret, name: s, data: {a: b}}", "4f42d372999ca78d66e472eb88db6407"),
        ("{type: kustomize, path: ./dir}", "8ba050a4854d9c6e8bd6886270317440"),
    ],
)
def test_fingerprints_match_those_of_the_last_release(lab, step, recorded):
    assert fingerprint(lab, step) == recorded


def test_helm_values_files_are_inputs(lab):
    step = "{type: helm, release: r, chart: chart, version: '1', valuesFiles: [m.yaml]}"
    before = fingerprint(lab, step)
    lab.write("m.yaml", "edited: true")
    assert fingerprint(lab, step) != before


@pytest.mark.parametrize(
    ("edited", "changes"),
    [
        ("app/templates/a.yaml", True),
        ("app/.helmignore", True),
        ("app/docs/a.md", False),
        ("app/templates/.a.yaml.swp", False),
        ("lib/templates/a.yaml", True),
        ("lib/a.log", False),
        ("../outer/values.yaml", True),
    ],
)
def test_a_chart_is_its_unignored_files_and_local_dependencies(lab, edited, changes):
    lab.write("app/Chart.yaml", "dependencies: [{name: lib, repository: 'file://../lib'}]")
    lab.write("lib/Chart.yaml", "dependencies: [{name: outer, repository: 'file://../../outer'}]")
    lab.write("../outer/Chart.yaml", "{broken")
    lab.write("app/.helmignore", "docs/")
    lab.write("lib/.helmignore", "*.log")
    before = fingerprint(lab, "{type: helm, release: r, chart: app}")
    lab.write(edited, "# edited")
    assert before
    assert (fingerprint(lab, "{type: helm, release: r, chart: app}") != before) is changes
