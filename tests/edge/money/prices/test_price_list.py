"""What an answer used and what that costs, in millionths of a USD. No gateway runs."""

import subprocess
import sys
from datetime import UTC, datetime

import genai_prices
import pytest

from edge.filters.secret_reader import FilterConfigError
from edge.money.prices.price_list import PriceList
from edge.money.prices.units import UsageReport, read_report, within_totals
from edge.money.storage.charges import Charge
from tests.edge.kit.metering import WALL, encoded, listed

ANTHROPIC = "https://api.anthropic.com/v1"
SONNET = "claude-sonnet-4-5"
TEXT = {"input_tokens": 1000, "output_tokens": 100}
WRITES = {"input_tokens": 1000, "cache_write_tokens": 300, "cache_write_1h_tokens": 200}
BOTH = {"input_price": 2, "output_price": 10}
OPENAI, REGIONAL = {"url": "https://api.openai.com/v1"}, {"url": "https://eu.api.openai.com/v1"}
READS = {"input_tokens": 1000, "cache_read_tokens": 800}
US_ONLY = {"inference_geo": "us"}
VERTEX_EU = {"url": "https://aiplatform.eu.rep.googleapis.com/v1"}
FLEX = {"service_tier": "flex"}


@pytest.mark.parametrize(
    ("model", "settings", "units", "tier", "micro_usd", "is_complete"),
    [
        pytest.param("gpt-5", {}, TEXT, {}, 2250, True, id="standard"),
        pytest.param("gpt-5", {}, TEXT, FLEX, 1125, True, id="flex is half"),
        pytest.param("gpt-5", {}, TEXT, {"service_tier": "auto"}, 2250, True, id="an ordinary tier"),
        pytest.param("gpt-4o", {}, TEXT, FLEX, 3500, False, id="a tier without a rate"),
        pytest.param("gpt-5", {"url": "https://x.openai.azure.com"}, TEXT, FLEX, 2250, False, id="a reseller lacks the maker's tiers"),
        pytest.param("gpt-5", BOTH, TEXT, FLEX, 3000, True, id="typed prices cover any tier"),
        pytest.param("gpt-5", {}, TEXT | {"web_searches": 2}, {}, 22_250, True, id="searches"),
        pytest.param("gpt-5", {}, TEXT | {"generated_images": 1}, {}, 2250, False, id="a tool without a fee"),
        pytest.param("sonar", {"url": "https://api.perplexity.ai"}, {}, {}, 12_000, True, id="a fee for each request"),
        pytest.param("whisper-1", {}, TEXT, {}, 0, False, id="no price in the reported unit"),
        pytest.param("gpt-audio", {}, TEXT | {"input_audio_tokens": 2000}, {}, 3500, False, id="a part exceeds its total"),
        pytest.param(SONNET, {}, WRITES, {}, 2100 + 375 + 1200, True, id="long writes"),
        pytest.param("gpt-5", {}, WRITES, {}, 1250, False, id="long writes without a rate"),
        pytest.param("gpt-5", {"cache_write_price": 4}, WRITES, {}, 875 + 1200, True, id="a typed price for all writes"),
        pytest.param("gpt-5", {"long_cache_write_price": 4}, WRITES, {}, 1000 + 800, True, id="one for long writes alone"),
        pytest.param("own", BOTH, WRITES, {}, 2000, True, id="writes cost the input price"),
        pytest.param("new", BOTH | OPENAI, TEXT, {}, 3000, True, id="an unlisted model at a vendor"),
        pytest.param("new", BOTH | OPENAI, READS, {}, 2000, False, id="its reads have no rate"),
        pytest.param("new", BOTH | OPENAI, WRITES, {}, 2000, False, id="nor its writes"),
        pytest.param("new", BOTH | OPENAI, TEXT, FLEX, 3000, False, id="nor its tiers"),
        pytest.param("new", BOTH | OPENAI | {"cache_read_price": 1}, READS, {}, 1200, True, id="a typed rate for reads"),
        pytest.param("gpt-5.4", REGIONAL, TEXT | {"web_searches": 1}, {}, 4400 + 10_000, True, id="regional tokens cost more"),
        pytest.param("gpt-5.4", REGIONAL | BOTH, TEXT, {}, 3000, True, id="unless typed"),
        pytest.param("gpt-5", REGIONAL, TEXT, {}, 2250, True, id="or older"),
        pytest.param("gpt-oss-120b", {"url": "https://api.cerebras.ai/v1"} | BOTH, READS, {}, 2000, True, id="a vendor without cache rates"),
        pytest.param(SONNET, {"url": ANTHROPIC}, TEXT, US_ONLY, 4950, True, id="inference in the US only costs more"),
        pytest.param(SONNET, {"url": ANTHROPIC} | BOTH, TEXT, US_ONLY, 3000, True, id="unless that is typed"),
        pytest.param("gemini-3.5-flash", VERTEX_EU, TEXT, {}, 2640, True, id="so does Vertex in the EU"),
        pytest.param("gemini-3.5-flash", {"url": "https://aiplatform.googleapis.com/v1"}, TEXT, {}, 2400, True, id="but not its global host"),
        pytest.param("gemini-2.5-flash", VERTEX_EU, TEXT, {}, 550, True, id="nor an older Gemini"),
        pytest.param("claude-haiku-4-5", {"url": "https://europe-west1-aiplatform.googleapis.com/v1"}, TEXT, {}, 1650, True, id="Claude in a region of Vertex"),
        pytest.param("own", {"input_price": 0, "output_price": 0}, {"web_searches": 1}, {}, 0, True, id="free"),
    ],
)  # fmt: skip
def test_what_units_cost(model, settings, units, tier, micro_usd, is_complete):
    cost = listed(model, **settings).cost(units, tier, WALL)
    assert cost == (pytest.approx(micro_usd / 1e6, rel=1e-9), is_complete)


def test_a_missing_price_is_not_zero():
    assert PriceList({}).cost(TEXT, {}, WALL) == (0, False)
    assert not PriceList({}).is_free(WALL)


def test_cached_rates_follow_the_length_of_the_prompt():
    prices = listed(SONNET, ANTHROPIC)
    assert [prices.rates(size, WALL).text.input for size in (200_000, 200_001, 1)] == [3, 6, 3]
    assert listed("whisper-1").rates(1, WALL).text.input == 0


def test_cached_rates_follow_a_price_cut_to_the_second():
    cut = datetime(2025, 6, 10, tzinfo=UTC).timestamp()
    assert [listed("o3").rates(1, cut + late).text.input for late in (-60, -1, 0, 59)] == [10, 10, 2, 2]


@pytest.mark.parametrize(
    ("model", "typed", "text"),
    [
        ("gpt-audio", {"input_price": 9}, "input_price 9 (yours), output_price 10, input_audio_tokens 32, output_audio_tokens 64"),
        (SONNET, {"url": ANTHROPIC, "input_price": 1.5, "output_price": 15}, "tokens: input_price 3 (yours times the listed 2), output_price 22.5, cache_read_price 0.6,"),
        (SONNET, {"input_price": 0.1}, "cache_read_price 0.1 (from your input_price)"),
        ("tts-1", {}, "input_characters 1.5e-05 USD each"),
        ("omni-moderation-latest", {"url": "https://api.openai.com"}, "free"),
        (SONNET, {}, "; above 200,000 prompt tokens: input_price 6, output_price 22.5,"),
    ],
)  # fmt: skip
def test_prices_as_text(model, typed, text):
    assert text in listed(model, **typed).describe(WALL)


@pytest.mark.parametrize(
    ("model", "billing", "is_known"),
    [(SONNET, "if_listed", True), (SONNET, "unknown", False), ("own", "if_listed", False)],
)
def test_whose_prices_are_looked_up(model, billing, is_known):
    assert listed(model, None, billing).is_known is is_known


@pytest.mark.parametrize(("typed", "billing"), [({}, "priced"), ({"output_price": 1}, "if_listed")])
def test_a_price_that_is_needed_must_exist(typed, billing):
    with pytest.raises(FilterConfigError, match="no price for 'own' at anthropic"):
        listed("own", ANTHROPIC, billing, **typed)


def searches(count):
    return {"usage": {"server_tool_use": {"web_search_requests": count}}}


ACTIONS = ("search", "open_page", "search", "find_in_page")
CALLS = [{"type": "web_search_call", "action": {"type": action}} for action in ACTIONS]


@pytest.mark.parametrize(
    ("path", "answers", "units", "tier"),
    [
        (b"/responses", [{"response": {"output": [*CALLS, {"type": "file_search_call"}, {"type": "message"}]}}], {"web_searches": 2, "storage_searches": 1}, {}),
        (b"/messages", [{"message": searches(1)}, searches(3)], {"web_searches": 3}, {}),
        (b"/messages", [{"message": searches(1)}, {"usage": {"server_tool_use": None}}], {"web_searches": 1}, {}),
        (b"/messages", [{"message": searches(1), **searches(2)}], {"web_searches": 2}, {}),
        (b"/messages", [searches(0)], {}, {}),
        (b"/messages", [searches(-1)], {}, {}),
        (b"/messages", [searches("1")], {}, {}),
        (b"/messages", [searches(10**9)], {"web_searches": 10**9}, {}),
        (b"/messages", [searches(10**9 + 1)], {}, {}),
        (b"/messages", [{"usage": {"speed": "fast", "service_tier": 1}}], {}, {"speed": "fast"}),
        (b"/completions", [b"{", {"message": "hi", "duration": 9, **FLEX}], {}, FLEX),
        (b"/audio/translations", [{"duration": 8.5}], {"input_audio_seconds": 8.5}, {}),
        (b"/audio/transcriptions", [{"duration": 8.5, "usage": {"seconds": 9}}], {"input_audio_seconds": 9}, {}),
    ],
)  # fmt: skip
def test_what_is_billed_beside_tokens(path, answers, units, tier):
    assert read_report(map(encoded, answers), path, None) == UsageReport(units, tier)


def test_no_part_exceeds_its_total():
    parts = dict.fromkeys(("input_audio_tokens", "output_audio_tokens", "audio_seconds"), 5000)
    fitted = {"input_audio_tokens": 1000, "output_audio_tokens": 100, "audio_seconds": 5000}
    assert within_totals(parts | {"input_tokens": 1}, TEXT) == fitted | TEXT


@pytest.mark.parametrize("prompt", [1000, 200_000, 200_001, 300_000])
@pytest.mark.parametrize(
    ("url", "model"),
    [
        (ANTHROPIC, "claude-sonnet-4-5"),
        ("https://api.openai.com/v1", "gpt-5.4"),
        ("https://generativelanguage.googleapis.com/v1beta/openai", "gemini-2.5-pro"),
        ("https://api.deepseek.com/v1", "deepseek-chat"),
    ],
)
def test_a_published_price_is_the_packages_own(url, model, prompt):
    prices = listed(model, url)
    usage = genai_prices.Usage(input_tokens=prompt, output_tokens=700, cache_read_tokens=500)
    when = datetime.fromtimestamp(WALL, UTC)
    theirs = genai_prices.calc_price(usage, model, provider_api_url=url, genai_request_timestamp=when)
    assert Charge(prompt, 700, 500).usd_at(prices.rates(prompt, WALL).text) == pytest.approx(
        float(theirs.total_price)
    )
    assert prices.cost(vars(usage), {}, WALL) == (float(theirs.total_price), True)


@pytest.mark.parametrize(("model", "is_free"), [("omni-moderation-latest", True), ("whisper-1", False)])
def test_a_model_without_token_prices_is_free_only_if_it_has_no_others(model, is_free):
    assert listed(model, "https://api.openai.com/v1").is_free(WALL) is is_free


OPENAI = "https://api.openai.com/v1"
PRIORITY = {"service_tier": "priority"}


@pytest.mark.parametrize(
    ("url", "model", "typed", "prompt", "tier", "rates"),
    [
        pytest.param(ANTHROPIC, SONNET, (3, 15), 1, {}, (3, 15, 0.3, 3.75), id="the cache rates stay"),
        pytest.param(ANTHROPIC, SONNET, (None, 1), 1, {}, (3, 1, 0.3, 3.75), id="one rate is replaced"),
        pytest.param(ANTHROPIC, SONNET, (0.1, 1), 1, {}, (0.1, 1, 0.1, 0.125), id="a discount also lowers the cache rates"),
        pytest.param(ANTHROPIC, SONNET, (3, 15), 300_000, {}, (6, 22.5, 0.6, 7.5), id="a long prompt has its own rates"),
        pytest.param(ANTHROPIC, SONNET, (9, 0), 300_000, {}, (18, 0, 0.6, 7.5), id="which follow a higher price, and raise no 0"),
        pytest.param(ANTHROPIC, SONNET, (1.5, 7.5), 300_000, {}, (3, 11.25, 0.6, 3.75), id="and follow a discount"),
        pytest.param(OPENAI, "gpt-5.1", (0.625, 5), 1, PRIORITY, (1.25, 10, 0.25, None), id="so does priority"),
        pytest.param(ANTHROPIC, SONNET, (0, 0), 1, {}, (0, 0, None, None), id="prices of 0 are free"),
        pytest.param(OPENAI, "gpt-5.1", (1.25, 10), 1, PRIORITY, (2.5, 20, 0.25, None), id="priority stays dearer"),
        pytest.param(OPENAI, "gpt-5.1", (0.5, 10), 1, FLEX, (0.25, 5, 0.0625, None), id="flex stays cheaper"),
        pytest.param("https://eu.api.openai.com", "gpt-5.1", (1, 9), 1, {}, (1, 9, 0.125, None), id="a vendor's region"),
        pytest.param("https://relay.example.com", SONNET, (3, 15), 1, {}, (3, 15, None, None), id="an unknown URL"),
    ],
)  # fmt: skip
def test_a_typed_price_replaces_only_the_rate_that_it_names(url, model, typed, prompt, tier, rates):
    text = listed(model, url, input_price=typed[0], output_price=typed[1]).rates(prompt, WALL, tier).text
    assert (text.input, text.output, text.cache_read, text.cache_write) == rates


def test_inference_in_one_country_is_not_booked_at_the_standard_rate_in_silence():
    tier = read_report([b'{"usage": {"inference_geo": "us"}}'], b"/messages", None).tier
    standard, cost = (listed(SONNET, ANTHROPIC).cost(TEXT, each, WALL) for each in ({}, tier))
    assert cost.usd > standard.usd or not cost.is_complete


def test_prices_that_were_used_equal_those_of_a_reload():
    used, reloaded = PriceList({"input": 1.0}), PriceList({"input": 1.0})
    used.rates(1, WALL)
    assert used == reloaded


@pytest.mark.slow
def test_the_first_cost_imports_nothing():
    code = f"""
import sys
from edge.money.prices.price_list import PriceList
from grid.contract.listings import find_listing
prices = PriceList({{}}, find_listing("openai", ["gpt-5"]))
loaded = set(sys.modules)
print(prices.cost({TEXT}, {{}}, {WALL}).usd > 0, set(sys.modules) - loaded)
"""
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "True set()\n"
