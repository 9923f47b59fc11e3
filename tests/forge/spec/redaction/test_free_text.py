"""Secrets that no name announces, in a chart's values and in commands."""

import pytest

from forge.spec.redaction.origins import known_values
from forge.spec.show import show
from tests.forge.spec.reading import HEAD, load_text

RANDOM = "k3J9x0QpL7vT2"


def with_values(values, inputs="[]"):
    step = f"{{type: helm, release: r, chart: c, values: {values}}}"
    return load_text(f"{HEAD}  inputs: {inputs}\n  stacks: {{s: {{steps: [{step}]}}}}\n")


@pytest.mark.parametrize(
    "values", ["{httpHeaderValue1: %s}", "{send: 'AUTH %s'}", "{url: 'https://example.org/ping/%s'}"]
)
def test_a_random_word_is_masked_under_any_name(values):
    loaded = with_values(values % RANDOM)
    assert RANDOM not in show(loaded)
    assert known_values(loaded).redactor().text(f"got {RANDOM}") == "got ***"


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("pullPolicy", "IfNotPresent"),
        ("type", "ClusterIP"),
        ("tag", "9f86d081884c"),
        ("chartSha256", "9f86d081884c"),
        ("sidecar", f"box@sha256:{'9f86d081' * 8}"),
        ("limit", "52428800ms"),
        ("watch", "validatingwebhookconfigurations"),
    ],
)
def test_a_setting_is_shown(key, text):
    loaded = with_values(f"{{{key}: '{text}'}}")
    assert text in show(loaded)
    assert known_values(loaded).with_possible().redactor().text(text) == text


def test_a_public_input_is_shown_although_it_looks_random():
    loaded = with_values("{commit: '${env:C}'}", f"[{{name: C, default: {RANDOM}, secret: false}}]")
    assert f"commit: {RANDOM}" in show(loaded, resolved=True)


def test_an_embedded_file_is_hidden_but_its_lines_stay_in_logs():
    loaded = with_values(r'{config: "level verbose\ncommunity walnut"}')
    assert "walnut" not in show(loaded)
    assert "walnut" in show(loaded, reveal=True)
    assert known_values(loaded).redactor().text("level verbose") == "level verbose"


@pytest.mark.parametrize("arguments", ["-a, redis", "-predis", "-u, 'app:redis'"])
def test_a_command_does_not_show_the_password_of_a_variable(arguments):
    service = f"{{name: a, image: i, env: {{PASSWORD: redis}}, args: [redis-cli, {arguments}]}}"
    shown = show(load_text(f"{HEAD}  services: [{service}]\n"))
    assert shown.count("redis") == shown.count("redis-cli") == 1


@pytest.mark.parametrize(
    ("values", "is_masked"),
    [
        ("{tls: {key: %s}}", True),
        ("{auth: {gossip: %s}}", True),
        ("{webhook: {image: {registry: %s}}}", False),
        ("{tolerations: [{key: %s, operator: Exists}]}", False),
        ("{existingSecret: {name: db, key: %s}}", False),
        ("{adminPasswordKey: %s}", False),
    ],
)
def test_plans_and_errors_know_the_value_under_a_possible_name(values, is_masked):
    known = known_values(with_values(values % "red-fox"))
    assert ("red-fox" in known.with_possible().texts()) is is_masked
    assert "red-fox" not in known.texts()
