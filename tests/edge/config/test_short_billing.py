"""Which servers of a short form bill, as "Which price applies" in docs/reference/spending.md states it."""

from pathlib import Path

import pytest

from edge.config.expand import LoadContext
from edge.config.short_billing import billed_models, billing_warnings
from edge.config.short_form import ShortForm
from edge.config.short_upstreams import find_upstreams

OPENAI = {"url": "https://api.openai.com", "api_key_env": "KEY"}
RELAY = OPENAI | {"url": "https://relay.example.com"}
PLAIN_RELAY = OPENAI | {"url": "http://relay.example.com"}
MISTRAL = OPENAI | {"url": "https://api.mistral.ai/v1", "model": "mistral-large-latest"}
TOGETHER = {"url": "https://api.together.ai/v1", "model": "mistralai/Mixtral-8x7B-Instruct-v0.1"}
OWN_CA = {"ca_file": "ca.pem"}
PRICES = {"spending": {"input_price": 1, "output_price": 2}}
OWN = "http://127.0.0.1:1"


def azure(version, path="openai/deployments/gpt-4o"):
    return OPENAI | {"url": f"https://team.openai.azure.com/{path}?api-version={version}"}


def short_form(models, **settings):
    config = {"keys_file": "keys.json", "models": models, **settings}
    return ShortForm.model_validate(config, context=LoadContext({}, Path("/nonexistent")))


def entries_of(short):
    entries = []
    for upstream in find_upstreams(short)[0]:
        entries += [entry.value for entry in billed_models(upstream, has_budgets=short.has_budgets)]
    return entries


def read(server, role="servers", **settings):
    """Return a server's entry in the `usage` filter, and the warnings."""
    model = {"name": "gpt-4.1", "servers": [OWN]} | {role: [server] if role == "servers" else server}
    short = short_form([model], **settings)
    (entry,) = entries_of(short) or [{}]
    return entry, [text for _, text in billing_warnings(short)]


@pytest.mark.parametrize(
    ("role", "server", "without_budget", "with_budget", "assumed"),
    [
        ("servers", {"url": OWN}, None, None, None),
        ("servers", {"url": OWN} | PRICES, "priced", "priced", None),
        ("servers", OPENAI, "if_listed", "priced", None),
        ("servers", {"url": OPENAI["url"]}, "if_listed", "if_listed", None),
        ("servers", TOGETHER, "if_listed", "if_listed", None),
        ("servers", OPENAI | OWN_CA, "if_listed", "if_listed", None),
        ("fallback", OPENAI | OWN_CA, "if_listed", "priced", None),
        ("servers", OPENAI | OWN_CA | {"model": "new"}, "if_listed", "if_listed", "no listed price"),
        ("servers", RELAY, "unknown", "if_listed", "assumed to bill openai's prices"),
        ("servers", RELAY | {"model": "ours"}, "unknown", "unknown", "assumed to be free"),
        ("servers", RELAY | OWN_CA, "unknown", "unknown", "assumed to be free"),
        ("servers", PLAIN_RELAY, "unknown", "unknown", "assumed to be free"),
        ("fallback", PLAIN_RELAY, "unknown", "if_listed", "assumed to bill openai's prices"),
    ],
)
def test_who_bills(role, server, without_budget, with_budget, assumed):
    entry, warnings = read(server, role)
    assert (entry.get("billing"), warnings) == (without_budget, [])
    entry, warnings = read(server, role, usd_per_day=5)
    assert entry.get("billing") == with_budget
    assert [assumed in warning for warning in warnings] == ([True] if assumed else [])


@pytest.mark.parametrize(
    ("server", "without_budget", "with_budget"),
    [
        (azure("2024-09-01"), True, True),
        (azure("2024-10-21") | {"model": "any"}, True, True),
        (azure("2024-10-21") | {"request_usage": False}, False, False),
        (azure("2024-02-01"), True, True),
        (azure("2024-02-01") | PRICES, True, True),
        (azure("2024-10-21", "models"), True, True),
        (OPENAI, True, True),
        (TOGETHER, True, True),
        (TOGETHER | {"model": "new"}, False, True),
        (OPENAI | {"url": "https://api.anthropic.com", "model": "claude-sonnet-4-5"}, True, True),
        (MISTRAL, True, True),
        (MISTRAL | {"request_usage": True}, True, True),
        (RELAY | {"model": "ours"}, False, False),
        (PLAIN_RELAY, True, True),
    ],
)
def test_who_is_asked_for_the_usage_of_streams(server, without_budget, with_budget):
    assert read(server)[0].get("request_usage", True) is without_budget
    assert read(server, usd_per_day=5)[0].get("request_usage", True) is with_budget


@pytest.mark.parametrize("spending", [{"input_price": 1}, {"output_price": 2}, PRICES["spending"]])
def test_prices_are_looked_up_unless_both_are_typed(spending):
    entry, _ = read(OPENAI | {"spending": spending})
    assert entry["spending"] == spending
    assert entry.get("listed_as") == (None if len(spending) == 2 else ["gpt-4.1"])


@pytest.mark.parametrize("key", [{"api_key_env": "TEAM"}, {"api_key_file": "secrets/TEAM"}])
def test_spend_is_kept_under_the_url_the_model_and_the_keys_name(key):
    entry, _ = read({"url": "https://relay.example.com/v1", "model": "theirs"} | key)
    assert entry["billed_as"] == "relay.example.com/v1 theirs TEAM"


def test_only_the_parameters_that_change_the_cost_are_passed_on():
    entry, _ = read(OPENAI | {"set_params": {"service_tier": "flex", "temperature": 0}, "drop_params": ["n"]})
    assert entry["fixed_params"] == {"service_tier": "flex", "n": None}


def test_a_free_model_does_not_hide_a_paid_one_at_its_server():
    models = [{"name": "free", "servers": [OWN]}, {"name": "paid", "servers": [{"url": OWN} | PRICES]}]
    assert [entry["model"] for entry in entries_of(short_form(models))] == ["paid"]
