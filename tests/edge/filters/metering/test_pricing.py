"""What a request reserves and is charged, in millionths of a USD. No gateway runs."""

import pytest

from edge.filters.metering.pricing import (
    add_to_spend,
    discard_resold_zero,
    final_charges,
    most_usd,
    running_charge,
    total_usd,
)
from edge.money.prices.price_list import PriceList
from edge.money.storage.charges import Basis, Charge
from edge.money.tenant_spend import SpendCounter
from edge.wire.faults import Cause, End
from tests.edge.kit.metering import PROMPT, TYPED, WALL, Attempt, encoded, form, listed

WHOLE, LEFT = End.COMPLETE, End.CLIENT_GONE
MORE = {"choices": [{"delta": {"content": "word" * 650}}]}
STREAM = {"stream": True}
SEARCH = {"web_search_options": {}}
STORED = {"previous_response_id": "a"}
FLEX = {"service_tier": "flex"}
TEXT = {"choices": [{"delta": {"content": "word" * 30}}]}
ADVISOR = [{"type": "advisor_message", "output_tokens": 10}]
UNLISTED = {"typed": TYPED, "unknown": PriceList({}), "free": PriceList({"input": 0.0, "output": 0.0})}


def prices_of(name):
    return UNLISTED.get(name) or listed(name, "https://api.perplexity.ai" if name == "sonar" else None)


def usage(**more):
    return {"usage": {"prompt_tokens": 1000, "completion_tokens": 100, **more}}


def usd(micro_usd):
    return pytest.approx(micro_usd / 1e6, rel=1e-9)


def booked(attempt, prices):
    """Return the amount under each basis, and the number of unpriced requests."""
    charges = final_charges(attempt.meter, prices_of(prices), WALL)
    amounts = {basis.value: round(charge.usd * 1e6, 6) for basis, charge in charges.items()}
    return amounts, sum(charge.unpriced_requests for charge in charges.values())


AUDIO = {"prompt_tokens_details": {"audio_tokens": 100}, "completion_tokens_details": {"audio_tokens": 80}}
TOKENS = {"input_tokens": 1000, "output_tokens": 100}


@pytest.mark.parametrize(
    ("model", "path", "asked", "answer", "micro_usd"),
    [
        ("gpt-audio", "chat/completions", {}, usage(**AUDIO), 900 * 2.5 + 100 * 32 + 20 * 10 + 80 * 64),
        ("gpt-5", "responses", SEARCH, {"usage": TOKENS}, 2250),
        ("gpt-5", "responses", SEARCH, {"usage": TOKENS, "output": [{"type": "web_search_call"}]}, 12_250),
        ("claude-haiku-4-5", "messages", {}, {"usage": TOKENS | {"cache_read_input_tokens": 500}}, 1550),
        ("mistral-embed", "rerank", {}, {"usage": {"total_tokens": 1000}}, 100),
        ("tts-1", "audio/speech", PROMPT, b"sound", 400 * 15),
        ("whisper-1", "audio/transcriptions", form(file=b"a"), {"usage": {"seconds": 90}}, 9000),
        ("gpt-4o-transcribe", "audio/transcriptions", form(file=b"a"), {"usage": TOKENS | {"input_token_details": {"audio_tokens": 900}}}, 5400 + 250 + 1000),
        ("gpt-image-1", "images/edits", form(image=b"a"), {"usage": TOKENS | {"input_tokens_details": {"image_tokens": 900, "text_tokens": 100}}}, 9000 + 500 + 4000),
    ],
)  # fmt: skip
def test_each_api_is_charged_in_its_own_units(model, path, asked, answer, micro_usd):
    attempt = Attempt(asked, path).receive(answer)
    attempt.settle()
    assert total_usd(final_charges(attempt.meter, listed(model), WALL)) == usd(micro_usd)
    assert booked(attempt, model)[1] == 0


@pytest.mark.parametrize(
    ("prices", "asked", "micro_usd"),
    [
        pytest.param("typed", {}, 500 * 2 + 1000, id="a token for two bytes"),
        pytest.param("unknown", {}, 0, id="no prices"),
        pytest.param("claude-haiku-4-5", {}, 500 * 2 + 500, id="the dearest cache write"),
        pytest.param("gpt-5", FLEX, 625 + 1000, id="flex may be refused"),
        pytest.param("gpt-5", {"service_tier": "priority"}, 1250 + 2000, id="priority"),
        pytest.param("gpt-5", SEARCH, 60_500 * 1.25 + 1000 + 100_000, id="ten searches"),
        pytest.param("sonar", {}, 600 + 12_000, id="a fee for each request"),
        pytest.param("gpt-audio", {}, 1250 + 6400, id="the dearest output"),
        pytest.param("gpt-audio", STORED, 128_000 * 32 + 6400, id="a context full of audio"),
        pytest.param("typed", STORED, 2_000_000 + 1000, id="an unknown context"),
        pytest.param("typed", {"images": ["a"] * 30}, 2_000_000 + 1000, id="no more than any context"),
        pytest.param("claude-sonnet-4-5", STORED, 12_000_000 + 2250, id="a price beyond the listed context"),
    ],
)
def test_what_1000_bytes_with_a_limit_of_100_tokens_reserve(prices, asked, micro_usd):
    members = asked | {"max_tokens": 100, "input": ""}
    members["input"] = "x" * (1000 - len(encoded(members)))
    assert most_usd(Attempt(members).meter, prices_of(prices), WALL) == usd(micro_usd)


@pytest.mark.parametrize(
    ("prices", "path", "micro_usd"),
    [
        ("whisper-1", "audio/transcriptions", 3600 * 100),
        ("typed", "audio/transcriptions", (16 + 3600 * 17) * 2 + 65_536 * 10),
        ("gpt-image-1", "images/edits", 16 * 10 + 25_000 * 40),
        ("typed", "embeddings", 16 * 2),
    ],
)
def test_what_an_upload_reserves(prices, path, micro_usd):
    assert most_usd(Attempt(form(prompt=b"x" * 32), path).meter, prices_of(prices), WALL) == usd(micro_usd)


@pytest.mark.parametrize(
    ("prices", "asked", "answer", "end", "amounts", "unpriced"),
    [
        pytest.param("typed", {}, usage(), WHOLE, {"tokens": 3000}, 0, id="reported tokens"),
        pytest.param("typed", {}, usage(cached_tokens=400), WHOLE, {"tokens": 2600}, 0, id="cached tokens"),
        pytest.param("typed", {}, usage(cost=0.5), WHOLE, {"cost": 500_000}, 0, id="a reported cost wins"),
        pytest.param("typed", {}, usage(cost=0), WHOLE, {"cost": 0}, 0, id="also one of 0"),
        pytest.param("unknown", {}, usage(estimated_cost=0.5), WHOLE, {"cost": 500_000}, 0, id="DeepInfra's cost"),
        pytest.param("unknown", {}, usage(), WHOLE, {"tokens": 0}, 1, id="no prices"),
        pytest.param("unknown", STREAM, [TEXT], WHOLE, {"estimate": 0}, 1, id="no prices and no report"),
        pytest.param("typed", STREAM, [TEXT], WHOLE, {"estimate": 500}, 0, id="no report"),
        pytest.param("typed", STREAM, [TEXT | usage(), MORE], LEFT, {"tokens": 3000, "estimate": 6500}, 0, id="a running total"),
        pytest.param("typed", STREAM, [TEXT | usage(cost=0.5), MORE], LEFT, {"cost": 500_000, "estimate": 6500}, 0, id="a running cost"),
        pytest.param("unknown", STREAM, [TEXT | usage(cost=0.5), MORE], LEFT, {"cost": 500_000}, 0, id="a running cost without prices"),
        pytest.param("sonar", STREAM | SEARCH, [TEXT | usage(), MORE], LEFT, {"detailed": 13_100, "detailed_estimate": 650}, 0, id="one fee covers all"),
        pytest.param("sonar", {}, usage(), WHOLE, {"detailed": 13_100}, 0, id="tokens do not determine a fee"),
        pytest.param("claude-sonnet-4-5", {}, usage(prompt_tokens=300_000), WHOLE, {"detailed": 1_802_250}, 0, id="a long prompt"),
        pytest.param("sonar", {}, {"error": "dead"}, WHOLE, {}, 0, id="an error has no fee"),
        pytest.param("typed", {}, usage() | {"error": "dead"}, WHOLE, {"tokens": 3000}, 0, id="an error with a report"),
        pytest.param("sonar", {}, 504, Cause.TOTAL_TIMEOUT, {"detailed_estimate": 0}, 1, id="a timeout"),
        pytest.param("typed", {}, None, LEFT, {"detailed_estimate": 200}, 1, id="left before the headers"),
        pytest.param("gpt-5", FLEX, usage(), WHOLE, {"detailed": 1125}, 0, id="the tier asked for"),
        pytest.param("gpt-5", FLEX, usage() | {"service_tier": "default"}, WHOLE, {"tokens": 2250}, 0, id="the tier served"),
        pytest.param("typed", FLEX, usage(), WHOLE, {"detailed": 3000}, 0, id="a tier at typed prices"),
        pytest.param("gpt-5", SEARCH, usage(), WHOLE, {"detailed": 2250}, 1, id="chat hides its searches"),
        pytest.param("gpt-5", SEARCH, usage(server_tool_use={"web_search_requests": 2}), WHOLE, {"detailed": 22_250}, 0, id="counted searches"),
        pytest.param("free", SEARCH, usage(), WHOLE, {"detailed": 0}, 0, id="free searches"),
        pytest.param("typed", {}, usage(iterations=ADVISOR), WHOLE, {"detailed": 3100}, 1, id="an advisor"),
        pytest.param("free", {}, usage(iterations=ADVISOR), WHOLE, {"detailed": 0}, 0, id="a free advisor"),
        pytest.param("gpt-audio", STREAM | {"modalities": ["audio"]}, [TEXT | usage(), MORE], LEFT, {"detailed": 3500, "detailed_estimate": 650 * 64}, 0, id="unseen speech"),
    ],
)  # fmt: skip
def test_what_a_chat_is_charged(prices, asked, answer, end, amounts, unpriced):
    attempt = Attempt(PROMPT | asked).receive(answer)
    attempt.settle(end)
    assert booked(attempt, prices) == (amounts, unpriced)


TWO_SECONDS = form(file=bytes(32_000))


@pytest.mark.parametrize(
    ("prices", "path", "asked", "answer", "micro_usd", "unpriced"),
    [
        pytest.param("whisper-1", "audio/translations", TWO_SECONDS, b"hi", 200, 0, id="by size"),
        pytest.param("whisper-1", "audio/translations", TWO_SECONDS, b"hi\n" * 999 + b"09:58.000 --> 10:00.000\nhi\n", 60_000, 0, id="by subtitles"),
        pytest.param("typed", "audio/translations", TWO_SECONDS, {"duration": 10}, 170 * 2 + 40 * 10, 0, id="by duration"),
        pytest.param("typed", "audio/speech", PROMPT, b"sound", 200 + 5600, 0, id="speech"),
        pytest.param("gpt-image-1", "images/generations", PROMPT, {"data": []}, 500 + 4160 * 40, 1, id="an image of unknown size"),
        pytest.param("free", "images/generations", PROMPT, {"data": []}, 0, 0, id="a free image"),
        pytest.param("gpt-image-1", "images/generations", PROMPT, None, 500, 1, id="no answer"),
    ],
)  # fmt: skip
def test_media_without_a_report(prices, path, asked, answer, micro_usd, unpriced):
    attempt = Attempt(asked, path).receive(answer)
    attempt.settle(LEFT if answer is None else WHOLE)
    assert booked(attempt, prices) == ({"detailed_estimate": micro_usd}, unpriced)


@pytest.mark.parametrize(
    ("url", "micro_usd"),
    [("https://reseller.example.com/", 3000), ("https://api.x.ai/", 0), ("https://api.deepinfra.com/", 0)],
)
def test_a_reported_cost_of_0_counts_only_at_a_vendor_that_reports_costs(url, micro_usd):
    usage = {"prompt_tokens": 1000, "completion_tokens": 100, "cost_in_usd_ticks": 0}
    attempt = Attempt(PROMPT).receive({"usage": usage})
    attempt.settle()
    discard_resold_zero(attempt.meter, "", url)
    assert total_usd(final_charges(attempt.meter, TYPED, WALL)) == pytest.approx(micro_usd / 1e6)


def test_a_streams_estimate_while_it_runs_and_with_a_cached_prompt():
    attempt = Attempt(PROMPT | STREAM).receive([TEXT])
    assert running_charge(attempt.exchange, attempt.meter, TYPED, WALL).usd == usd(200 + 300)
    attempt.settle(LEFT)
    charges = final_charges(attempt.meter, TYPED, WALL, cached_share=0.75)
    assert charges == {Basis.ESTIMATE: Charge(100, 30, 75, usd=(50 + 75 + 300) / 1e6)}


def test_a_request_is_added_to_the_grids_spend_once_it_is_priced_and_only_once():
    meter, spend = Attempt(PROMPT).meter, SpendCounter(lambda: 0.0)
    assert not add_to_spend(meter, "alice", spend)
    meter.usd = 2.0
    assert [add_to_spend(meter, "alice", spend) for _ in range(2)] == [True, True]
    assert spend.report().micro_usd == {"alice": 2_000_000}
