"""The books of a gateway with several workers match the vendor's bill, over traffic from the real SDKs."""

import asyncio
import json
import random

import anthropic
import openai
import pytest

from edge.money.storage.usage_file import read_totals
from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.vendor import DOCUMENT, PRICES, Vendor
from tests.kit.backends import backend
from tests.kit.ports import free_port
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

CAP = 8
CLIENTS = 12


async def ask(chance, gpt, claude):
    text = "word " * chance.randint(1, 12_000)
    limit = chance.choice((100, 2000, 9000))
    has_document = chance.random() < 0.2
    common = {"model": "m", "stream": chance.random() < 0.5}

    def turn(text_type, document):
        parts = [{"type": text_type, "text": text}, document]
        return [{"role": "user", "content": parts if has_document else text}]

    match chance.choice(("chat", "responses", "messages")):
        case "chat":
            messages = turn("text", {"type": "file", "file": {"file_id": DOCUMENT}})
            answer = await gpt.chat.completions.create(
                messages=messages, max_completion_tokens=limit, **common
            )
        case "responses":
            messages = turn("input_text", {"type": "input_file", "file_id": DOCUMENT})
            answer = await gpt.responses.create(input=messages, max_output_tokens=limit, **common)
        case _:
            messages = turn("text", {"type": "document", "source": {"type": "file", "file_id": DOCUMENT}})
            answer = await claude.messages.create(messages=messages, max_tokens=limit, **common)
    if common["stream"]:
        assert [event async for event in answer]


async def first_refusal(chance, gpt, claude):
    for _ in range(100):
        try:
            await ask(chance, gpt, claude)
        except (openai.APIStatusError, anthropic.APIStatusError) as refusal:
            return refusal.response.json()["error"].get("code")
    return None


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in some_of(range(1, 8)))]
)
async def test_the_books_match_the_bill_which_passes_the_cap_by_one_request_at_most(tmp_path, seed):
    chance = random.Random(seed)
    vendor = Vendor(chance, is_reseller=seed % 2 == 1)
    port, admin_port = free_port(), free_port()
    async with (
        backend(vendor.answer) as api,
        openai.AsyncOpenAI(base_url=f"http://127.0.0.1:{port}/v1", api_key="none", max_retries=0) as gpt,
        anthropic.AsyncAnthropic(
            base_url=f"http://127.0.0.1:{port}", api_key="none", max_retries=0
        ) as claude,
    ):
        server = {
            "url": f"http://127.0.0.1:{api.port}",
            "spending": PRICES | {"usd_per_month": CAP},
            "set_params": {"max_tokens": 4000},
        }
        config = {
            "listen": f"127.0.0.1:{port}",
            "admin": {"address": f"127.0.0.1:{admin_port}"},
            "runtime": {"threads": 3},
            "models": [{"name": "m", "servers": [server]}],
        }
        file = write(tmp_path / "gateway", json.dumps(config))
        with gateway_process(file, admin_port) as gateway:
            clients = [first_refusal(random.Random(chance.random()), gpt, claude) for _ in range(CLIENTS)]
            assert set(await asyncio.gather(*clients)) == {"upstream_spending_cap"}
            assert gateway.metric("praxis_spending_cap_usd") == CAP
            await gpt.close()
            await claude.close()
            gateway.process.terminate()
            assert await asyncio.to_thread(gateway.process.wait) == 0
    (booked,) = read_totals(file.with_suffix(".usage.db")).values()
    assert (booked.requests, booked.usd) == (len(vendor.bill), pytest.approx(sum(vendor.bill)))
    assert CAP <= sum(vendor.bill) < CAP + max(vendor.bill[-CLIENTS:])
