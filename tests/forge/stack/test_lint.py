"""Manifests and chart paths are checked before anything is created."""

import pytest

from forge.errors import OperationFailed
from forge.stack.lint import lint_steps
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.stack.step_lab import HEAD, StepLab


@pytest.fixture
def lab(tmp_path):
    lab = StepLab(tmp_path, None)
    lab.write("east/bad.yaml", "a: {b")
    lab.write("../charts/app/Chart.yaml", "name: app")
    lab.write("tab.yaml", "a:\n\tb: 1\n")
    lab.write("tagged.yaml", "a: !unsafe b\n")
    return lab


@pytest.mark.parametrize(
    "step",
    [
        "manifest, path: '{{ cluster.name }}'",
        "template-manifest, path: east/bad.yaml",
        "helm, release: r, chart: repo/app, version: '1', valuesFiles: [tab.yaml]",
        "manifest, path: later.yaml, patches: [{path: tab.yaml}]",
    ],
)
def test_an_invalid_manifest_fails(lab, step):
    with pytest.raises(OperationFailed, match="FG0734"):
        list(lint_steps(lab.spec(f"{{type: {step}}}"), lab.files))


@pytest.mark.parametrize(
    ("steps", "warning"),
    [
        (["{type: exec, command: [generate]}", "{type: manifest, path: east}"], "east/bad.yaml"),
        (["{type: helm, release: r, chart: charts/app, version: '1'}"], "chart: ../charts/app"),
        (
            [
                "{type: helm, release: r, chart: repo/app, version: '1', valuesFiles: [tagged.yaml, later.yaml]}"
            ],
            None,
        ),
        (["{type: manifest, path: east, when: a == b}", "{type: manifest, path: later.yaml}"], None),
    ],
)
def test_warnings(lab, steps, warning):
    assert [warning in line for line in lint_steps(lab.spec(*steps), lab.files)] == [True] * bool(warning)


@pytest.mark.slow
def test_validate_and_plan_report_it(lab, tmp_path):
    head = HEAD.replace("crossCluster: true", "subnet: 10.9.0.0/22").replace(
        "stacks: [base]", "stacks: [base]\n      ports: ['1:2']"
    )
    lab.write("forge.yaml", head + "        - {type: manifest, path: east}")
    forge = ForkedForge(tmp_path / "lab", {"XDG_STATE_HOME": str(tmp_path / "xdg")})
    assert "east/bad.yaml" in forge("config", "validate", check=1).stderr
    output = forge("plan", check=1).stderr
    for text in ("east/bad.yaml", "ignores network.subnet", "ignores ports of cluster east"):
        assert text in output


@pytest.mark.slow
def test_plan_and_up_name_what_the_embedded_runtime_lacks(lab, tmp_path):
    kinds = {
        "IngressClass": "networking.k8s.io/v1",
        "Job": "batch/v1",
        "Secret": "v1",
        "Gateway": "gateway.networking.k8s.io/v1",
    }
    lab.write(
        "m.yaml",
        "".join(f"---\n{{apiVersion: {v}, kind: {k}, metadata: {{name: a}}}}\n" for k, v in kinds.items()),
    )
    step = "        - {type: manifest, path: m.yaml}\n"
    forge = ForkedForge(tmp_path / "lab", {"XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_NAME": "unserved"})
    advice = "the embedded runtime has no IngressClass, Job: use KIND"
    lab.write("forge.yaml", HEAD + step + "        - {type: exec, command: [kubectl, -n, a, exec, pod]}")
    warnings = forge("plan").stderr
    assert advice in warnings
    assert "has no `kubectl exec`" in warnings
    lab.write("forge.yaml", HEAD + step)
    try:
        assert f"help: {advice}" in forge("up", check=1).stderr
    finally:
        forge("down")


def test_a_manifest_over_the_size_limit_fails(lab, monkeypatch):
    text = "{apiVersion: v1, kind: Secret, metadata: {name: a}}"
    lab.write("m.yaml", text)
    spec = lab.spec("{type: manifest, path: m.yaml}")
    monkeypatch.setattr("forge.host.files.MAX_BYTES", len(text))
    assert list(lint_steps(spec, lab.files)) == []
    lab.write("m.yaml", text + "\n")
    with pytest.raises(OperationFailed, match=r"FG0732.*larger than"):
        list(lint_steps(spec, lab.files))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "meant"), [("Configmap", "ConfigMap"), ("StatefullSet", "StatefulSet")])
def test_a_mistyped_kind_gets_a_suggestion(lab, tmp_path, kind, meant):
    lab.write("m.yaml", f"{{apiVersion: v1, kind: {kind}, metadata: {{name: a}}}}")
    lab.write("forge.yaml", HEAD + "        - {type: manifest, path: m.yaml}\n")
    warnings = ForkedForge(tmp_path / "lab", {"XDG_STATE_HOME": str(tmp_path / "xdg")})("plan").stderr
    assert f'did you mean "{meant}"?' in warnings
    assert "use KIND" not in warnings
