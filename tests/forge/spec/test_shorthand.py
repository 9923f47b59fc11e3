"""Docker Compose conventions: merge keys, `x-` keys, unquoted env values, short ports and compound durations."""

import pytest

from forge.durations import seconds
from forge.spec.show import show
from tests.forge.spec.reading import HEAD, load_text, problems


def config(fields, top=""):
    return f"{top}\n{HEAD}  inputs: [{{name: V, default: '2.50'}}]\n  volumes: [{{name: rows}}]\n  services: [{{name: a, image: i, {fields}}}]\n"


@pytest.mark.parametrize(
    ("short", "full"),
    [
        ("env: {A: 1.10, B: True, C: 0x1F, D: 80}", "env: {A: '1.10', B: 'True', C: '0x1F', D: '80'}"),
        ("env: {<<: [*one, *two]}", "env: {A: one, B: two}"),
        ("env: {A: own, <<: *two}", "env: {A: own, B: two}"),
        ("env: {<<: *two, A: own}", "env: {A: own, B: two}"),
        ("env: {A: *input}", "env: {A: '2.50'}"),
        ("x-note: [1], <<: {restart: always}", "restart: always"),
        ("volumes: ['./conf:/etc/a:ro']", "volumes: [{source: ./conf, target: /etc/a, readOnly: true}]"),
        ("volumes: ['rows:/data']", "volumes: [{name: rows, target: /data}]"),
        ("ports: ['8080:80']", "ports: [{host: 8080, container: 80}]"),
        ("ports: ['127.0.0.1:1:2/tcp']", "ports: [{bindAddress: 127.0.0.1, host: 1, container: 2}]"),
        ("ports: ['[::1]:1:2']", "ports: [{bindAddress: '::1', host: 1, container: 2}]"),
        ("env: &p {host: 1, container: 2}, ports: [*p]", "env: {host: '1', container: '2'}, ports: ['1:2']"),
    ],
)
def test_the_short_form_equals_the_full_one(short, full):
    anchors = "x-one: &one {A: one}\nx-two: &two {A: two, B: two}\nx-input: &input ${env:V}"
    assert load_text(config(short, anchors)).environment == load_text(config(full)).environment


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ("volumes: [/data]", "invalid mount"),
        ("volumes: ['rows:/data:z']", "invalid mount"),
        ("volumes: ['row:/data']", 'no volume "row"'),
        ("volumes: ['rows:data']", "absolute"),
        ("volumes: ['../up:/data']", "outside"),
        ("ports: ['80:']", "invalid port mapping"),
        ("ports: ['http']", "invalid port mapping"),
        ("ports: ['70000:80']", "at most 65535"),
        ("ports: ['1:2/sctp']", "tcp, udp"),
        ("ports: ['host:1:2']", "not an IP address"),
        ("<<: 3", "merge key"),
        ("env: {A: }", "got nothing"),
    ],
)
def test_invalid_short_forms(fields, message):
    (problem,) = problems(config(fields), head="")
    assert message in problem.message


@pytest.mark.parametrize(("text", "expected"), [("1m30s", 90), ("1h1m500ms", 3660.5), ("1d12h", 129600)])
def test_compound_durations(text, expected):
    assert seconds(text) == expected


def test_extension_and_overridden_values_are_masked():
    assert "canary" not in show(load_text(config("env: *e", "x-env: &e {A: canary}")))
    (problem,) = problems(config("x-a: canary, <<: {env: {A: canary}}, env: {}, restart: 1"), head="")
    assert "canary" not in problem.excerpt.text
