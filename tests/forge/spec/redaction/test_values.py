"""Secret values are masked; references to secrets are not."""

import pytest

from forge.spec.redaction.values import doubtful_words, without_secrets


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("--token=x", "--token=***"),
        ("--db-password='a b' --port=1", "--db-password=*** --port=1"),
        ("API_KEY=x ./run", "API_KEY=*** ./run"),
        ("--from-literal=token=x", "--from-literal=token=***"),
        ("curl -H 'Authorization: Bearer abc.def'", "curl -H 'Authorization: Bearer ***'"),
        ("https://u:p@h/x", "https://***@h/x"),
        ("--token={{ captures.a.b }}", "--token={{ captures.a.b }}"),
        ("--token=${env:TOKEN}", "--token=${env:TOKEN}"),
        ("--secret-name=x", "--secret-name=x"),
        ("--port=8080", "--port=8080"),
        ("token", "token"),
    ],
)
def test_masking_in_text(text: str, shown: str) -> None:
    assert without_secrets(text) == shown


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ({"env": {"A": "x", "B": "", "C": "{{ a.b }}"}}, {"env": {"A": "***", "B": "", "C": "{{ a.b }}"}}),
        ({"a": {"password": "x", "token": 5, "on": True}}, {"a": {"password": "***", "token": "***", "on": True}}),
        ({"a": {"apiKey": ["x", {"y": "z"}]}}, {"a": {"apiKey": ["***", {"y": "***"}]}}),
        ({"a": {"existingSecret": "x", "secretName": "y"}}, {"a": {"existingSecret": "x", "secretName": "y"}}),
        ({"type": "secret", "data": {"k": "x"}, "secrets": {"k": "n"}}, {"type": "secret", "data": {"k": "***"}, "secrets": {"k": "n"}}),
        ({"type": "configmap", "data": {"k": "x"}}, {"type": "configmap", "data": {"k": "x"}}),
        ({"build": {"args": {"A": "x"}}}, {"build": {"args": {"A": "***"}}}),
        ({"stdin": "x", "x-env": {"A": "x"}}, {"stdin": "***", "x-env": {"A": "***"}}),
        ({"a": {"files": [{"content": "x", "target": "y"}]}, "content": "z"}, {"a": {"files": [{"content": "***", "target": "y"}]}, "content": "z"}),
        ({"spec": {"stacks": {"x-ray": "x"}, "x-env": "x"}}, {"spec": {"stacks": {"x-ray": "x"}, "x-env": "***"}}),
        ({"a": {"build": {"args": ["x"], "context": "y"}, "args": ["z"]}}, {"a": {"build": {"args": ["***"], "context": "y"}, "args": ["z"]}}),
        (["--token", "x", "y"], ["--token", "***", "y"]),
        ({"spec": {"secrets": [{"name": "token"}]}}, {"spec": {"secrets": [{"name": "token"}]}}),
        ({"spec": {"inputs": [{"name": "A", "default": "x"}]}}, {"spec": {"inputs": [{"name": "A", "default": "***"}]}}),
    ],
)  # fmt: skip
def test_masking_in_structured_values(value: object, shown: object) -> None:
    assert without_secrets(value) == shown


def test_masking_does_not_mutate_its_input() -> None:
    value = {"env": {"A": ["x"]}}
    without_secrets(value)
    assert value == {"env": {"A": ["x"]}}


@pytest.mark.parametrize(
    "name",
    [
        "AWS_SECRET_ACCESS_KEY",
        "secretKey",
        "DB_PASS",
        "SECRET_KEY_BASE",
        "adminPwd",
        "PASSWORD_HASH",
        "ssh.key",
    ],
)
def test_a_secrets_name_masks_its_value_wherever_it_stands(name):
    values = {name: "walnut", "extraEnv": [{"name": name, "value": "walnut"}]}
    assert "walnut" not in str(without_secrets({"values": values}))


@pytest.mark.parametrize(
    "name", ["secretName", "existingSecretKey", "topologyKey", "publicKey", "bypass", "tokenizer"]
)
def test_a_name_that_only_resembles_one_does_not(name):
    assert without_secrets({"values": {name: "walnut"}}) == {"values": {name: "walnut"}}


@pytest.mark.parametrize(
    "words",
    [["--secret-key", "walnut"], ["--requirepass", "walnut"], ["DB_PASS=walnut"], ["--access-key=walnut"]],
)
def test_such_names_mask_arguments_too(words):
    assert "walnut" not in str(without_secrets(words))


@pytest.mark.parametrize(
    ("command", "doubtful"),
    [
        ("serve --port 80", set()),
        ("mysql -p word", {2}),
        ("sh -c word", set()),
        ("run k3J9x0Qp", {1}),
        ("--token word", {1}),
    ],
)
def test_which_arguments_may_be_secret(command, doubtful):
    assert doubtful_words(command.split()) == doubtful


@pytest.mark.parametrize(
    ("path", "shown"), [(("values", "secrets"), "***"), (("spec", "services", 0, "secrets"), "name")]
)
def test_only_the_labs_own_secrets_field_holds_names(path, shown):
    assert without_secrets({"password": "name"}, path) == {"password": shown}


@pytest.mark.parametrize(
    ("stack", "step", "is_masked"),
    [
        pytest.param("app", {"values": {"secrets": {"password": "canary"}}}, True, id="a chart's secrets"),
        pytest.param(
            "secrets", {"values": {"auth": {"password": "canary"}}}, True, id="a stack of that name"
        ),
        pytest.param(
            "app", {"type": "secret", "secrets": {"password": "canary"}}, False, id="a secret's name"
        ),
    ],
)
def test_only_forges_own_secrets_fields_hold_names(stack, step, is_masked):
    shown = without_secrets({"spec": {"stacks": {stack: {"steps": [step]}}}})
    assert ("canary" not in str(shown)) is is_masked
