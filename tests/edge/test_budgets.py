"""Budgets for each tenant, caps for an account, and what clients are told about them."""

import asyncio
import json

import anthropic
import openai
import pytest

from edge.config.problems import ConfigRejected
from edge.keys.key_store import create_key
from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.model_servers import USAGE
from tests.edge.kit.short_form_gateway import Office, in_virtual_time, prompts
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

# An answer has 11 input and 7 output tokens, and so costs 0.25 USD.
PRICE = {"input_price": 10_000, "output_price": 20_000}
BOB = "bob+ai@example.com"


async def start_two_models(office, spending=PRICE, **settings):
    paid = await office.add(spending=spending)
    other = {"name": "other", "servers": [{"url": paid.url, "spending": spending}]}
    await office.start(models=[office.model, other], **settings)
    return paid


@pytest.mark.parametrize("period", ["usd_per_day", "usd_per_month"])
@in_virtual_time
async def test_a_budget_covers_all_models_and_keys_of_one_tenant_across_restarts(tmp_path, period):
    bob = create_key(tmp_path / "keys.json", BOB)
    alices, bobs = [], []
    for _ in range(2):
        async with Office(tmp_path) as office:  # which gives alice a further key
            await start_two_models(office, **{period: {"default": 0.75, BOB: None}})
            for model in ("llama", "other"):
                alices.append((await office.ask(model=model)).status)
                bobs.append((await office.ask(model=model, key=bob)).status)
    assert (alices, bobs) == ([200, 200, 200, 429], [200] * 4)


@pytest.mark.parametrize("path", [b"/v1/chat/completions", b"/v1/messages"])
@pytest.mark.parametrize("has_stopped_server", [False, True])
@in_virtual_time
async def test_a_tenant_over_budget_is_told_when_it_resets(tmp_path, path, has_stopped_server):
    async with Office(tmp_path) as office:
        await office.add(spending=PRICE)
        if has_stopped_server:
            await (await office.add()).fall_ill("stopped")
        await office.start(usd_per_day=0, usd_per_month=0)
        reply = await office.ask(path=path)
    body = json.loads(reply.body)
    assert (reply.status, reply.fields[b"x-should-retry"]) == (429, b"false")
    assert (body["error"]["type"], body["error"]["code"]) == (
        "rate_limit_error" if path == b"/v1/messages" else "insufficient_quota",
        "budget_exhausted",
    )
    assert body.get("type") == ("error" if path == b"/v1/messages" else None)
    assert "monthly budget of 0 USD" in body["error"]["message"]
    assert body["error"]["message"].endswith("-01T00:00:00Z.")
    assert b"retry-after" not in reply.fields


@pytest.mark.parametrize("free", [{}, {"spending": {"input_price": 0, "output_price": 0}}])
@in_virtual_time
async def test_a_tenant_over_budget_keeps_the_free_servers(tmp_path, free):
    async with Office(tmp_path) as office:
        paid, own = await office.add(spending=PRICE), await office.add(max_concurrency=1, **free)
        await office.start(usd_per_day=0)
        replies = await asyncio.gather(*[office.later("work 1") for _ in range(4)])
    assert {reply.status for reply in replies} == {200}
    assert (len(prompts(paid)), len(prompts(own))) == (0, 4)


@in_virtual_time
async def test_requests_that_wait_for_their_budget_delay_nobody_else(tmp_path):
    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", BOB)
        paid = await office.add(spending=PRICE | {"usd_per_day": 30})
        await office.start(usd_per_day=0.5)
        alices = [office.later("work 10", max_tokens=1000) for _ in range(5)]  # each reserves about 20 USD
        await asyncio.sleep(1)
        bobs = office.later("bob", key=bob, max_tokens=1000)
        await asyncio.sleep(1)
        assert (bobs.done(), prompts(paid)) == (True, ["work 10", "bob"])
        statuses = [reply.status for reply in await asyncio.gather(*alices)]
    assert sorted(statuses) == [200, 200, 429, 429, 429]


@in_virtual_time
async def test_a_raised_budget_holds_after_a_reload(tmp_path):
    async with Office(tmp_path) as office:
        await start_two_models(office, usd_per_day=0)
        assert (await office.ask()).status == 429
        office.config["usd_per_day"] = {"default": 0, "alice": 1}
        await office.reload()
        assert (await office.ask()).status == 200


@in_virtual_time
async def test_an_accounts_cap_covers_its_models_also_a_removed_one(tmp_path):
    async with Office(tmp_path) as office:
        paid = await start_two_models(
            office, PRICE | {"account": "ours"}, accounts={"ours": {"usd_per_day": 1}}
        )
        replies = await asyncio.gather(*[office.later(model=model) for model in ("llama", "other") * 4])
        scraped = office.edge.process.metrics.metrics.scrape().decode()
        office.config["models"].pop()
        await office.reload()
        replies.append(await office.ask())
    assert sorted(reply.status for reply in replies) == [200] * 4 + [503] * 5
    assert len(prompts(paid)) == 4
    for name in ("praxis_account_spending_usd", "praxis_account_spending_cap_usd"):
        assert f'{name}{{account="ours",period="day"}} 1.0' in scraped


@in_virtual_time
async def test_a_new_account_counts_what_its_models_have_spent(tmp_path):
    spending = dict(PRICE)
    async with Office(tmp_path) as office:
        await start_two_models(office, spending)
        await office.ask(model="other")
        spending["account"] = "ours"
        office.config["accounts"] = {"ours": {"usd_per_month": 0.25}}
        await office.reload()
        assert (await office.ask()).status == 503


@in_virtual_time
async def test_a_keys_holder_reads_only_their_own_spend(tmp_path):
    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", BOB)
        await start_two_models(office, usd_per_month=20)
        left = office.later("endless", stream=True, max_tokens=10)
        await asyncio.sleep(1)
        left.cancel()
        await office.ask(model="other")
        alices, bobs = [json.loads((await office.get(b"/v1/spend", key)).body) for key in (None, bob)]
        assert (await office.get(b"/v1/spend", "sk-unknown")).status == 401
        scraped = office.edge.process.metrics.metrics.scrape().decode()
    month = alices["month"]
    assert (alices["tenant"], month["budget_usd"], alices["day"]["budget_usd"]) == ("alice", 20, None)
    assert (month["usd"], month["estimated_usd"]) == pytest.approx((0.47, 0.22))
    assert month["resets_at"].endswith("-01T00:00:00Z")
    assert (bobs["tenant"], bobs["month"]["usd"]) == (BOB, 0)
    estimates = [line for line in scraped.splitlines() if line.startswith("praxis_spending_estimated_usd")]
    assert sorted(float(line.split()[-1]) for line in estimates) == pytest.approx([0, 0, 0.22, 0.22])


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"usd_per_day": 5}, "usd_per_day: needs keys_file"),
        ({"keys_file": "k", "usd_per_day": "$5"}, "usd_per_day: must be a number of USD"),
        ({"keys_file": "k", "usd_per_day": {"alice": 5}}, "usd_per_day: needs a default"),
        ({"keys_file": "k", "usd_per_day": 5, "usage_file": None}, "usage_file: is needed"),
        ({"accounts": {"our": {}}}, r"servers\[0\].spending.account: accounts has no 'ours' \(did you mean"),
    ],
)
def test_a_budget_that_could_not_hold_is_refused(tmp_path, settings, said):
    server = {"url": "http://127.0.0.1:1", "spending": PRICE | {"account": "ours"}}
    with pytest.raises(ConfigRejected, match=said):
        built(write(tmp_path, json.dumps({"models": [{"name": "m", "servers": [server]}], **settings})))


async def test_a_budget_holds_across_workers_and_the_sdks_give_up_at_once(tmp_path):
    port, admin_port = free_port(), free_port()
    key = create_key(tmp_path / "keys.json", BOB)
    ask = {"model": "m", "max_tokens": 100, "messages": [{"role": "user", "content": "hi"}]}
    async with (
        backend(response(200, body=json.dumps({"usage": USAGE}).encode())) as api,
        openai.AsyncOpenAI(base_url=f"http://127.0.0.1:{port}/v1", api_key=key) as gpt,
        anthropic.AsyncAnthropic(base_url=f"http://127.0.0.1:{port}", api_key=key) as claude,
    ):
        config = {
            "listen": f"127.0.0.1:{port}",
            "admin": {"address": f"127.0.0.1:{admin_port}"},
            "runtime": {"threads": 2},
            "keys_file": str(tmp_path / "keys.json"),
            "usd_per_month": 1,
            "models": [
                {"name": "m", "servers": [{"url": f"http://127.0.0.1:{api.port}", "spending": PRICE}]}
            ],
        }
        with gateway_process(write(tmp_path / "gateway", json.dumps(config)), admin_port):
            asks = [gpt.chat.completions.create(**ask) for _ in range(12)]
            answers = await asyncio.gather(*asks, return_exceptions=True)
            with pytest.raises(anthropic.RateLimitError, match="monthly budget of 1 USD"):
                await claude.messages.create(**ask)
            await gpt.close()
            await claude.close()
    assert len(api.received) == 4
    assert sum(isinstance(answer, openai.RateLimitError) for answer in answers) == 8
