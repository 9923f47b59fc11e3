"""Required and templated fields of each step type."""

import pytest

from forge.spec.schema_lookup import step_types
from forge.spec.steps import STEP_TYPES
from tests.forge.spec.reading import problems

NEEDS = {
    "url": ["url", "sha256"],
    "manifest": ["path"],
    "kustomize": ["path"],
    "helm": ["release", "chart"],
    "deployment": ["name", "image"],
    "service": ["name", "port"],
    "wait": ["resource", "condition"],
    "exec": ["command"],
    "for-each": ["property", "steps"],
    "metallb-auto-pool": ["name"],
    "core-dns-forward": ["zone", "upstreams"],
    "capture": ["resource", "jsonpath", "key"],
    "template-manifest": ["path"],
    "template-file": ["source", "target"],
    "configmap": ["name"],
    "namespace": ["name"],
    "secret": ["name"],
    "kubeconfig": ["serviceAccount", "namespace", "target"],
    "http-wait": ["url"],
    "patch": ["resource", "patch"],
}


@pytest.mark.parametrize(("kind", "keys"), NEEDS.items(), ids=NEEDS)
def test_required_step_fields(kind: str, keys: list[str]) -> None:
    found = problems(f"  stacks: {{s: {{steps: [{{type: {kind}}}]}}}}\n")
    assert sorted(p.message for p in found) == sorted(f'"{key}" is missing' for key in keys)


@pytest.mark.parametrize(
    ("fields", "codes"),
    [
        ("chart: charts/web", []),
        ("chart: 'oci://x.test:5000/web:1.0.0'", []),
        ("chart: 'oci://x.test:5000/web'", ["FG0105"]),
        ("chart: web, repo: 'https://x.test'", ["FG0105"]),
        ("chart: c, ignoreDifferences: [{kind: A, jsonPointers: [/a/*/b~1c]}]", []),
        ("chart: c, ignoreDifferences: [{jsonPointers: [spec.replicas, '', /, /a~2]}]", ["FG0104"] * 4),
    ],
)
def test_helm_fields_are_validated(fields: str, codes: list[str]) -> None:
    found = problems(f"  stacks: {{s: {{steps: [{{type: helm, release: r, {fields}}}]}}}}\n")
    assert [p.code for p in found] == codes


def test_every_step_type_is_covered() -> None:
    assert set(step_types()) == {*NEEDS, "delete"}


def test_templated_fields_exist_on_their_step() -> None:
    for shape in STEP_TYPES:
        assert set(shape.TEMPLATED) <= set(shape.model_fields), shape.__name__


@pytest.mark.parametrize(
    "step",
    [
        "{type: manifest, path: a, timeout: 1}",
        "{type: manifest, path: a, retries: 101}",
        "{type: manifest, path: a, when: ' '}",
        "{type: manifest, path: a, retries: -1}",
    ],
)
def test_common_step_fields_are_validated(step: str) -> None:
    assert [p.code for p in problems(f"  stacks: {{s: {{steps: [{step}]}}}}\n")] == ["FG0104"]
