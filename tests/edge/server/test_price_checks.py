"""No paid upstream passes the cap of an account unnoticed, and removing one is never refused."""

import asyncio
import json
from contextlib import nullcontext

import pytest

from edge.config.load import load_partial
from edge.config.problems import ConfigRejected
from edge.server.build import build
from tests.edge.kit.in_process_gateway import edge, outside, write
from tests.edge.kit.short_form_gateway import Office, in_virtual_time

KEYS = {"ONE": "first", "SAME": "first", "TWO": "second"}
PRICES = {"input_price": 1, "output_price": 1}
PAID = {"url": "http://127.0.0.1:1", "api_key_env": "ONE", "spending": PRICES}
CAPPED = PAID | {"spending": PRICES | {"account": "capped"}}
OTHER = PAID | {"url": "http://127.0.0.1:2"}
OWN = {"url": "http://127.0.0.1:3"}
SHARES, UNUSED = "the same URL and key", "limits nothing"


def load(folder, servers, previous=None, accounts=("capped",), *, is_check=False):
    config = {
        "accounts": {"open": {}} | {name: {"usd_per_day": 3} for name in accounts},
        "models": [{"name": f"m{at}", "servers": [server]} for at, server in enumerate(servers)],
    }
    return build(
        load_partial(write(folder, json.dumps(config)), KEYS), outside([]), previous, is_check=is_check
    )


@pytest.mark.parametrize(
    ("servers", "error"),
    [
        pytest.param([CAPPED, PAID], SHARES, id="a second model on the key"),
        pytest.param([CAPPED, {"url": PAID["url"], "api_key_env": "ONE"}], SHARES, id="without any spending"),
        pytest.param([CAPPED, PAID | {"api_key_env": "SAME", "api_key_header": "x-api-key"}], SHARES, id="under another name"),
        pytest.param([CAPPED, PAID | {"api_key_env": "TWO"}], "", id="another key"),
        pytest.param([CAPPED, OTHER], "", id="another URL"),
        pytest.param([CAPPED, PAID | {"spending": PRICES | {"account": "open"}}], "", id="another account"),
        pytest.param([CAPPED, PAID | {"spending": {"input_price": 0, "output_price": 0}}], "", id="a free model"),
        pytest.param([OWN | {"spending": CAPPED["spending"]}, OWN], "", id="an own server's unpriced model"),
        pytest.param([OTHER], UNUSED, id="an unused account beside a paid upstream"),
        pytest.param([OWN | {"api_key_env": "ONE"}], "", id="an unused account alone"),
    ],
)  # fmt: skip
def test_a_paid_upstream_without_an_account(tmp_path, servers, error):
    if not error:
        assert not load(tmp_path, servers).loaded.warnings
        return
    with pytest.raises(ConfigRejected, match=f"{error}.*add `account: capped`"):
        load(tmp_path, servers)


def test_a_reload_may_remove_an_accounts_last_upstream_but_not_its_name(tmp_path):
    before = load(tmp_path, [OTHER, CAPPED])
    removed = load(tmp_path, [OTHER], before)
    (warning,) = load(tmp_path, [OTHER], removed).loaded.warnings
    assert "a restart will fail" in warning.why
    with pytest.raises(ConfigRejected, match=UNUSED):
        load(tmp_path, [OTHER, PAID], before)
    with pytest.raises(ConfigRejected, match=UNUSED):
        load(tmp_path, [OTHER, CAPPED], before, accounts=("capped", "new"))


def test_a_reload_may_also_rename_the_model_that_stays_or_change_its_key(tmp_path):
    renamed = load(tmp_path, [OTHER], load(tmp_path, [CAPPED, OTHER]))
    assert load(tmp_path, [OTHER | {"api_key_env": "TWO"}], renamed).loaded.warnings


def test_an_unused_account_stops_no_start_if_the_other_upstreams_have_caps(tmp_path):
    (warning,) = load(tmp_path, [OTHER | {"spending": PRICES | {"usd_per_day": 10}}]).loaded.warnings
    assert UNUSED in warning.why


@in_virtual_time
async def test_a_start_accepts_an_account_that_has_lost_its_upstreams_but_not_a_forgotten_one(tmp_path):
    other, paid, capped = (
        {"url": each["url"], "spending": each["spending"]} for each in (OTHER, PAID, CAPPED)
    )
    load(tmp_path, [other, capped])
    async with edge(tmp_path, (tmp_path / "praxis.yaml").read_text()):
        await asyncio.sleep(2)
    (warning,) = load(tmp_path, [other]).loaded.warnings
    assert warning.why.startswith("the account capped limits nothing")
    with pytest.raises(ConfigRejected, match=UNUSED):
        load(tmp_path, [other, paid])
    with pytest.raises(ConfigRejected, match=UNUSED):
        load(tmp_path, [other], accounts=("misspelt",))


def unlisted(url="https://api.anthropic.com", **spending):
    return {"url": url, "model": "too-new", "spending": PRICES | {"usd_per_day": 5} | spending}


@pytest.mark.parametrize(
    ("server", "is_refused"),
    [
        pytest.param(unlisted(), True, id="an unlisted model under a cap"),
        pytest.param(unlisted("https://a.openai.azure.com/openai/v1"), True, id="an Azure deployment"),
        pytest.param(unlisted(cache_read_price=0.1), False, id="with the price"),
        pytest.param(unlisted(listed_as="claude-sonnet-4-5"), False, id="with a listing"),
        pytest.param(unlisted(usd_per_day=None), False, id="without a limit"),
        pytest.param(unlisted(input_price=0), False, id="free prompts"),
        pytest.param(unlisted(output_price=0), False, id="an embedding model"),
        pytest.param(unlisted("https://openrouter.ai/api/v1"), False, id="a vendor that reports costs"),
        pytest.param(unlisted("https://api.cerebras.ai/v1"), False, id="a vendor without cache rates"),
        pytest.param(unlisted("https://relay.example.com"), False, id="an unknown URL"),
    ],
)
def test_a_check_and_a_reload_ask_for_a_missing_cache_price(tmp_path, server, is_refused):
    running = load(tmp_path, [OWN], accounts=())
    for how in ({"is_check": True}, {"previous": running}):
        with pytest.raises(ConfigRejected, match="`cache_read_price: USD`") if is_refused else nullcontext():
            assert not load(tmp_path, [OWN, server], accounts=(), **how).loaded.warnings


def test_a_gateway_that_could_serve_nothing_does_not_start(tmp_path):
    with pytest.raises(ConfigRejected, match="cache_read_price"):
        load(tmp_path, [unlisted()], accounts=())


@in_virtual_time
async def test_a_start_leaves_out_only_the_model_without_a_cache_price(tmp_path):
    async with Office(tmp_path) as office:
        await office.add()
        closed = {"proxy": "http://127.0.0.1:1"}
        await office.start(models=[office.model, {"name": "new", "servers": [unlisted() | closed]}])
        for _ in ("the start", "a reload that changes something else"):
            refused = await office.ask(model="new")
            assert (refused.status, b"`cache_read_price: USD`" in refused.body) == (503, True)
            assert (await office.ask()).status == 200
            office.config["timeout_secs"] = office.config.get("timeout_secs", 50) + 1
            await office.reload()
