"""Which servers of a short form bill, as "Which price applies" in docs/reference/spending.md states it."""

from pathlib import Path

import pytest

from edge.config.expand import LoadContext
from edge.config.short_billing import billed_models, unknown_prices
from edge.config.short_form import ShortForm
from edge.config.short_upstreams import find_upstreams
from edge.filters.secret_reader import FilterConfigError
from edge.filters.usage.options import Options
from edge.filters.usage.tariffs import read_price_book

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
    """Return a server's entry in the `usage` filter, and the errors."""
    model = {"name": "gpt-4.1", "servers": [OWN]} | {role: [server] if role == "servers" else server}
    short = short_form([model], **settings)
    (entry,) = entries_of(short) or [{}]
    errors = [text for _, text in unknown_prices(short)]
    limits = {name: value for name, value in settings.items() if name in Options.model_fields}
    usage = {"file": "/usage.db", "upstreams": [entry] if entry else [], **limits}
    try:
        read_price_book(Options.model_validate(usage, context=LoadContext({}, Path("/"))), {}, ())
    except FilterConfigError as error:
        errors.append(error.why)
    return entry, errors


FREE_LINE = "`spending: {input_price: 0, output_price: 0}`"
AZURE_V1 = OPENAI | {"url": "https://team.openai.azure.com/openai/v1"}


@pytest.mark.parametrize(
    ("role", "server", "without_budget", "with_budget"),
    [
        ("servers", {"url": OWN}, None, None),
        ("servers", {"url": OWN} | PRICES, "priced", "priced"),
        ("servers", OPENAI, "if_listed", "priced"),
        ("servers", {"url": OPENAI["url"]}, "if_listed", "priced"),
        ("servers", TOGETHER, "if_listed", "priced"),
        ("fallback", OPENAI | OWN_CA, "if_listed", "priced"),
        ("servers", RELAY | PRICES, "priced", "priced"),
        ("servers", AZURE_V1 | PRICES, "priced", "priced"),
        ("servers", AZURE_V1 | {"spending": {"listed_as": "gpt-4o"}}, "priced", "priced"),
    ],
)
def test_who_bills(role, server, without_budget, with_budget):
    for settings, billing in (({}, without_budget), ({"usd_per_day": 5}, with_budget)):
        entry, errors = read(server, role, **settings)
        assert (entry.get("billing"), errors) == (billing, [])


@pytest.mark.parametrize(
    ("role", "server", "line"),
    [
        ("servers", RELAY, FREE_LINE),
        ("servers", RELAY | OWN_CA, FREE_LINE),
        ("servers", PLAIN_RELAY, FREE_LINE),
        ("fallback", {"url": "http://127.0.0.1:2"}, FREE_LINE),
        ("servers", AZURE_V1, "`listed_as: gpt-4.1`"),
        ("servers", AZURE_V1 | {"spending": {"input_price": 1}}, "`listed_as: gpt-4.1`"),
        ("fallback", azure("2024-10-21"), "`listed_as: gpt-4o`"),
    ],
)
def test_a_budget_needs_no_guess(role, server, line):
    assert read(server, role)[1] == read(server, role, usd_per_day={"default": None})[1] == []
    (error,) = read(server, role, usd_per_day=5)[1]
    assert line in error


@pytest.mark.parametrize(
    ("host", "is_azure"),
    [
        ("eastus.api.cognitive.microsoft.com", True),
        ("team.openai.azure.us", True),
        ("team.openai.azure.cn", True),
        ("api.groq.com", False),
        ("llm.azure.us.example.com", False),
    ],
)
def test_azure_has_addresses_that_the_price_list_lacks(host, is_azure):
    server = OPENAI | {"url": f"https://{host}/openai/v1", "spending": {"usd_per_day": 5}}
    assert any("Azure" in error for error in read(server)[1]) == is_azure


def test_a_cap_at_azure_needs_the_deployed_model():
    assert read(AZURE_V1 | {"spending": {"usd_per_day": 5}})[1]
    assert read(AZURE_V1 | {"spending": {"account": "a"}}, accounts={"a": {"usd_per_day": 5}})[1]
    entry, errors = read(azure("2024-10-21") | {"spending": {"usd_per_day": 5, "listed_as": "gpt-5"}})
    assert (entry["spending"]["listed_as"], errors) == ("gpt-5", [])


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
