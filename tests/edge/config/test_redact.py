"""Secret redaction in configuration dumps."""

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
        pytest.param({"key": "session"}, {"key": "session"}, id="what a balancer hashes"),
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


def sources(text):
    return {"data_sources": [{"authentication": {"key": text, "name": text}}], "drop": text, "top_k": 4}


POSITIONS = {
    "a header that is set": lambda text: {"request_set": [{"name": "X-Team", "value": text}]},
    "a response's header": lambda text: {"headers": [{"name": "X-Team", "value": text}]},
    "a header that is matched": lambda text: {"headers": {"X-Team": text, "name": text}},
    "a query": lambda text: {"query": f"code={text}&sig={text}"},
    "a rewrite": lambda text: {
        "params": {"m": {"set": sources(text), "default": sources(text), "drop": ["n"]}}
    },
    "a tariff": lambda text: {"model": "m", "fixed_params": sources(text), "default_params": sources(text)},
}


@pytest.mark.parametrize("config", POSITIONS.values(), ids=POSITIONS)
def test_free_form_text_is_hidden_whatever_its_name(config):
    assert redact([config("canary")]) == [config(REDACTED)]
