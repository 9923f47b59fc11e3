"""Secret redaction in configuration dumps."""

from __future__ import annotations

import pytest

from edge.config.redact import REDACTED, redact


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        pytest.param({"token": "x"}, {"token": REDACTED}, id="a token"),
        pytest.param(
            {"api_key": "x", "sha256": "y"},
            {"api_key": REDACTED, "sha256": REDACTED},
            id="a key and its hash",
        ),
        pytest.param({"key_path": "/k"}, {"key_path": REDACTED}, id="where a key lies"),
        pytest.param({"token_file": "/t"}, {"token_file": "/t"}, id="a setting that is no header"),
        pytest.param({"cert_path": "/c"}, {"cert_path": "/c"}, id="where a certificate lies"),
        pytest.param(
            {"name": "X-Api-Key", "value": "x"}, {"name": "X-Api-Key", "value": REDACTED}, id="a header"
        ),
        pytest.param(
            {"name": "X-Frame", "value": "x"}, {"name": "X-Frame", "value": "x"}, id="a harmless header"
        ),
        pytest.param({"key": "session"}, {"key": "session"}, id="what a balancer hashes"),
        pytest.param(
            {"headers": {"X-Auth-User": "x", "X-Key-Id": "y"}},
            {"headers": {"X-Auth-User": "x", "X-Key-Id": "y"}},
            id="headers about a secret",
        ),
        pytest.param([{"a": {"password": "x"}}], [{"a": {"password": REDACTED}}], id="deep inside"),
        pytest.param(
            {"headers": {"Authorization": "x"}}, {"headers": {"Authorization": REDACTED}}, id="a condition"
        ),
        pytest.param(
            {"token": None, "max_tokens": 5}, {"token": None, "max_tokens": 5}, id="nothing to hide"
        ),
    ],
)
def test_redaction(value: object, shown: object) -> None:
    assert redact(value) == shown


@pytest.mark.parametrize(
    "name",
    [
        "Proxy-Authorization",
        "Cookie",
        "X-Api-Key",
        "apikey",
        "X-Auth-Token",
        "X-Secret",
        "X-Password",
        "X-Auth",
        "Authentication",
        "X_API_KEY",
        "X-Jwt",
        "X-Credential",
        "Ocp-Apim-Subscription-Key",
    ],
)
def test_a_secret_header_is_hidden_where_it_is_set_and_where_it_is_matched(name):
    def config(value):
        return [{"headers": [{"name": name, "value": value}]}, {"headers": {name: value, "X-Env": "prod"}}]

    assert redact(config("x")) == config(REDACTED)
