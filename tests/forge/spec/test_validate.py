"""Validation continues past invalid elements."""

import pytest

from forge.spec.parser.compose import compose
from forge.spec.validate import validate
from tests.forge.spec.reading import HEAD, told


def test_schema_and_rule_problems_are_reported_together() -> None:
    assert told("""\
  services:
    - {name: a, image: x, bogus: 1, dependsOn: [b]}
    - {name: b, image: x, dependsOn: [a], ports: [{host: -1,container: 1}, {host: 80, container: 1}]}
    - {nome: c}
    - {name: d, image: x, ports: [{host: 80, container: 1}], dependsOn: [missing]}
""") == [
        'FG0103 7:27 unknown key "bogus"',
        "FG0122 7:49 services wait for each other: a -> b -> a",
        "FG0104 8:58 must be at least 0",
        'FG0103 9:8 unknown key "nome"',
        'FG0105 9:8 "image" is missing',
        'FG0105 9:8 "name" is missing',
        "FG0120 10:42 port *:80 is also taken by \"b\", as *:80 in line 8",
        'FG0121 10:74 "d" depends on "missing", and there is no such service',
    ]  # fmt: skip


def test_locations_stay_correct_after_dropped_elements() -> None:
    found = told("""\
  services:
    - 1
    - {image: x}
    - {name: a, image: x}
    - {name: a, image: x}
""")
    assert found[-1] == 'FG0115 10:14 duplicate service name "a"; the first is in line 9'


@pytest.mark.parametrize(
    "head",
    [
        pytest.param(HEAD.replace("v1alpha1", "v2"), id="another version"),
        pytest.param(HEAD.replace("kind: Environment\n", ""), id="no kind"),
        pytest.param(HEAD.replace("metadata: {name: lab}\n", ""), id="no metadata"),
        pytest.param(HEAD.replace("name: lab", "name: LAB"), id="a bad name"),
        pytest.param(HEAD.replace("runtime: {}", "runtime: docker"), id="a runtime that is none"),
    ],
)
def test_an_invalid_header_does_not_hide_other_problems(head: str) -> None:
    found = told("  services: [{name: a, image: x, dependsOn: [a]}]\n", head=head)
    assert len(found) == 2
    assert any("FG0122" in line for line in found)


@pytest.mark.parametrize("text", ["spec: 1\n", "a: 1\n", "spec: [x]\n", "{}"])
def test_a_completely_invalid_file_reports_problems(text: str) -> None:
    root = compose(text).root
    assert root is not None
    assert validate("f", text, root).findings


def test_an_invalid_key_name_is_reported() -> None:
    assert told("  services: [{name: a, image: x, env: {A=1: x, B: y}}]\n") == [
        "FG0113 6:40 invalid environment variable name"
    ]


def test_a_list_is_not_also_too_short_when_its_items_are_broken() -> None:
    stack = "  stacks: {s: {steps: [{type: for-each, property: p, steps: [{type: exec, command: []}]}]}}\n"
    assert told(stack) == ["FG0104 6:75 must have at least 1 item(s)"]


def test_nested_steps_have_their_own_locations() -> None:
    stack = """\
  stacks:
    s:
      steps:
        - {type: nope}
        - type: for-each
          property: p
          steps:
            - {}
            - {type: exec, command: [a], comand: x}
            - {type: url, url: 1, sha256: x}
"""
    assert told(stack) == [
        "FG0104 9:18 this is not a step type",
        'FG0105 13:15 "type" is missing',
        'FG0103 14:42 unknown key "comand"',
        "FG0104 15:32 expected a string, got a number",
        "FG0104 15:43 invalid SHA-256: expected 64 hex digits or a single {{ template }}",
    ]


def test_the_number_of_reported_problems_is_capped() -> None:
    assert len(told("  services:\n" + "    - {a: 1}\n" * 1000)) == 500
