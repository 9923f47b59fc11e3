"""Usage by key and model across restarts, and the spending cap of a fallback."""

import asyncio
import json
import shutil
import sqlite3
from contextlib import closing

import pytest

from edge.config.load import load_partial
from edge.config.problems import ConfigRejected
from edge.config.spending import Spending
from edge.filters.usage.journal import Journal
from edge.key_store import create_key, list_keys
from edge.main import main
from edge.server.build import build
from edge.telemetry.usage_file import Account, Amounts, add_usage, read_totals
from tests.kit.edges import built, outside, write
from tests.kit.model_servers import ModelServer
from tests.kit.offices import Office, in_virtual_time, prompts

# An answer has 11 input and 7 output tokens, and so costs 0.25 USD.
PRICE = {"input_price": 10_000, "output_price": 20_000}
OUTPUT_PRICE = {"input_price": 0, "output_price": 10_000}
MODEL = "models: [{name: m, servers: ['http://127.0.0.1:1']}]\n"
PAID_MODEL = """
    models:
      - name: m
        servers: ['http://127.0.0.1:1']
        fallback: {url: 'http://127.0.0.1:2', spending: {input_price: 1, output_price: 1}}
"""


def usage(folder, capfd, *arguments):
    assert main(["usage", "-c", str(folder / "praxis.yaml"), *arguments]) == 0
    return capfd.readouterr().out


@pytest.mark.parametrize(
    "quota", [{}, {"tokens_per_day": {"default": 10**6, "alice": None}}, {"tokens_per_day": 10**6}]
)
@in_virtual_time
async def test_every_stream_is_counted_without_showing_the_client(tmp_path, quota):
    async with Office(tmp_path) as office:
        await office.add()
        await office.start(**quota)
        assert b"usage" not in (await office.ask(stream=True)).body
        assert b"usage" in (await office.ask(stream=True, stream_options={"include_usage": True})).body
        (row,) = office.edge.process.metrics.usage.report()
    assert (row["requests"], row["input_tokens"], row["output_tokens"], row["estimated_tokens"]) == (
        2,
        22,
        14,
        0,
    )


@pytest.mark.parametrize("asks", [None, True])
@in_virtual_time
async def test_a_fallback_gets_stream_options_only_by_choice_and_is_estimated_otherwise(tmp_path, asks):
    async with Office(tmp_path) as office:
        own, paid = await office.add(), await office.add_fallback(request_usage=asks)
        await office.start(tokens_per_day=10**6)
        await own.fall_ill("stopped")
        assert (await office.ask(stream=True)).status == 200
        (row,) = office.edge.process.metrics.usage.report()
    assert (b"stream_options" in paid.backend.received[0].body) == bool(asks)
    assert row["paid_tokens"] == row["input_tokens"] + row["output_tokens"] > 0
    assert row["estimated_tokens"] == (0 if asks else row["paid_tokens"])


@in_virtual_time
async def test_usage_survives_a_restart_by_key_with_the_paid_part_apart(tmp_path, capfd):
    for _ in range(2):
        async with Office(tmp_path) as office:
            own, _ = await office.add(), await office.add_fallback(spending=PRICE)
            await office.start()
            await office.ask()
            await own.fall_ill("stopped")
            await asyncio.sleep(0.1)
            await office.ask()
            (row,) = office.edge.process.metrics.usage.report()
    assert (row["requests"], row["input_tokens"], row["paid_tokens"]) == (4, 44, 36)
    first, second = sorted(key.id for key in list_keys(tmp_path / "keys.json"))
    assert [line.split() for line in usage(tmp_path, capfd).splitlines()[1:]] == [
        ["alice", first, "llama", "2", "22", "14", "0", "11", "7", "0.2500"],
        ["alice", second, "llama", "2", "22", "14", "0", "11", "7", "0.2500"],
        ["TOTAL", "-", "-", "4", "44", "28", "0", "22", "14", "0.5000"],
    ]
    assert json.loads(usage(tmp_path, capfd, "--since", "2999-01-01", "--json")) == {"usage": []}


@pytest.mark.parametrize("cap", ["usd_per_day", "usd_per_month"])
@in_virtual_time
async def test_a_fallback_stops_at_its_cap_also_after_a_restart(tmp_path, cap):
    statuses = []
    for _ in range(2):
        async with Office(tmp_path) as office:
            own, _ = await office.add(), await office.add_fallback(spending=PRICE | {cap: 1})
            await office.start()
            await own.fall_ill("stopped")
            statuses += [(await office.ask()).status for _ in range(3)]
    assert statuses == [200] * 4 + [503] * 2


@in_virtual_time
async def test_running_requests_count_towards_the_cap_and_the_rest_wait_for_our_own(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add(max_concurrency=1)
        paid = await office.add_fallback(
            spending={"input_price": 0, "output_price": 10_000, "usd_per_day": 2}
        )
        await office.start(fallback_when_busy=True)
        replies = await asyncio.gather(*[office.later("work 1", max_tokens=100) for _ in range(6)])
    assert {reply.status for reply in replies} == {200}
    assert (len(prompts(own)), len(prompts(paid))) == (4, 2)


@pytest.mark.parametrize("who_gives_up", ["gateway", "client"])
@in_virtual_time
async def test_an_answer_that_nobody_waits_for_counts_towards_the_cap(tmp_path, who_gives_up):
    async with Office(tmp_path) as office:
        own = await office.add()
        paid = await office.add_fallback(spending=OUTPUT_PRICE | {"usd_per_day": 2})
        await office.start(timeout_secs=3 if who_gives_up == "gateway" else 600)
        await own.fall_ill("stopped")
        for _ in range(4):
            request = office.later("work 100", max_tokens=100)
            await asyncio.sleep(20)
            request.cancel()
            await asyncio.sleep(1)
    assert len(prompts(paid)) == 2
    assert sum(each.usd for each in read_totals(tmp_path / "praxis.usage.db").values()) == 2


@pytest.mark.parametrize(
    ("change", "admitted"), [({"set_params": {"max_tokens": 100}}, 3), ({"drop_params": ["max_tokens"]}, 2)]
)
@in_virtual_time
async def test_the_cap_reserves_the_output_limit_that_the_fallback_gets(tmp_path, change, admitted):
    async with Office(tmp_path) as office:
        own = await office.add()
        paid = await office.add_fallback(spending=OUTPUT_PRICE | {"usd_per_day": 3}, **change)
        await office.start()
        await own.fall_ill("stopped")
        await asyncio.gather(*[office.later("work 30", max_tokens=1) for _ in range(6)])
    assert len(prompts(paid)) == admitted


@pytest.mark.parametrize(
    ("spent_on", "cap", "is_reached"),
    [
        ("1970-02-10", "usd_per_day", True),
        ("1970-02-09", "usd_per_day", False),
        ("1970-02-01", "usd_per_month", True),
        ("1970-01-31", "usd_per_month", False),
    ],
)
def test_a_cap_starts_afresh_with_its_day_or_month(spent_on, cap, is_reached):
    journal = Journal(None, {(spent_on, "llama"): 5.0, ("1970-02-10", "other"): 5.0})
    tenth_of_february = 40 * 86_400
    assert journal.has_reached_cap("llama", Spending(**PRICE, **{cap: 5}), tenth_of_february) == is_reached


def test_several_processes_add_to_one_private_file(tmp_path):
    file, account = tmp_path / "usage.db", Account("2027-01-31", "it's; a\ttenant", "", "m", is_paid=False)
    for _ in range(2):
        add_usage(file, {account: Amounts(1, 2, 3)})
    assert read_totals(file) == {account: Amounts(2, 4, 6)}
    assert file.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("is_database", [False, True])
def test_another_file_in_its_place_is_refused_and_left_alone(tmp_path, is_database):
    file = tmp_path / "praxis.usage.db"
    if is_database:
        with closing(sqlite3.connect(file)) as database:
            database.execute("CREATE TABLE theirs (x)")
    else:
        file.write_text("notes " * 100)
    before = file.read_bytes()
    with pytest.raises(ConfigRejected, match=r"praxis\.usage\.db .* usage file"):
        built(write(tmp_path, MODEL))
    assert file.read_bytes() == before


@in_virtual_time
async def test_usage_is_kept_until_its_file_can_be_written(tmp_path, caplog):
    async with Office(tmp_path) as office:
        await office.add()
        await office.start(usage_file="later/usage.db")
        await office.ask()
        await asyncio.sleep(5)
        (tmp_path / "later").mkdir()
    assert [record.msg for record in caplog.records].count("usage is not being saved") == 1
    assert [each.requests for each in read_totals(tmp_path / "later/usage.db").values()] == [1]


@pytest.mark.parametrize(
    ("setting", "should_retry"), [("tokens_per_day", b"false"), ("tokens_per_minute", None)]
)
@in_virtual_time
async def test_only_a_long_refusal_tells_the_sdks_not_to_retry(tmp_path, setting, should_retry):
    async with Office(tmp_path) as office:
        await office.add()
        await office.start(**{setting: 0})
        reply = await office.ask()
    is_long = int(reply.fields[b"retry-after"]) > 120  # a day's last two minutes are no long wait
    assert (reply.status, reply.fields.get(b"x-should-retry")) == (429, should_retry if is_long else None)


@in_virtual_time
async def test_a_key_is_held_to_its_models_and_its_expiry(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add()
        await office.start()
        office.config["models"].append({"name": "other", "servers": [own.url], "context_length": 8192})
        limited = create_key(tmp_path / "keys.json", "alice", "2999-01-01", ["other"])
        expired = create_key(tmp_path / "keys.json", "alice", "2001-01-01T00:00:00+02:00")
        await office.reload()
        replies = [await office.ask(key=limited), await office.ask(key=limited, model="other")]
        replies += [await office.ask(key=expired), await office.ask()]
        (listed,) = json.loads((await office.get(b"/v1/models", limited)).body)["data"]
    assert [reply.status for reply in replies] == [403, 200, 401, 200]
    assert (listed["id"], listed["context_length"], listed["max_model_len"]) == ("other", 8192, 8192)


@in_virtual_time
async def test_at_the_cap_the_client_is_told_so(tmp_path):
    async with Office(tmp_path) as office:
        own, _ = await office.add(), await office.add_fallback(spending=PRICE | {"usd_per_day": 0})
        await office.start()
        await own.fall_ill("stopped")
        answers = set()
        for _ in range(30):  # before and after the health check notices
            reply = await office.ask()
            answers.add((reply.status, json.loads(reply.body)["error"]["code"], reply.fields[b"retry-after"]))
            await asyncio.sleep(0.4)
    assert answers == {(503, "upstream_spending_cap", b"5")}


@in_virtual_time
async def test_a_gateway_that_is_killed_as_a_paid_request_arrives_has_counted_it(tmp_path):
    spending = OUTPUT_PRICE | {"usd_per_day": 1}
    (tmp_path / "after").mkdir()

    def keep_the_file_as_it_is(*_):
        shutil.copy(tmp_path / "praxis.usage.db", tmp_path / "after")

    async with Office(tmp_path) as office, ModelServer("paid", on_request=keep_the_file_as_it_is) as paid:
        own = await office.add()
        office.model["fallback"] = {"url": paid.url, "spending": spending}
        await office.start()
        await own.fall_ill("stopped")
        assert (await office.ask(max_tokens=100)).status == 200
    (corrected,) = read_totals(tmp_path / "praxis.usage.db").values()
    assert (corrected.requests, corrected.usd) == (1, pytest.approx(0.07))

    async with Office(tmp_path / "after") as office:
        own, paid = await office.add(), await office.add_fallback(spending=spending)
        await office.start()
        await own.fall_ill("stopped")
        assert (await office.ask()).status == 503
    assert not prompts(paid)


@in_virtual_time
async def test_a_capped_api_gets_nothing_while_the_charge_cannot_be_saved(tmp_path):
    file = tmp_path / "praxis.usage.db"
    async with Office(tmp_path) as office:
        own, paid = await office.add(), await office.add_fallback(spending=PRICE | {"usd_per_day": 100})
        await office.start()
        await own.fall_ill("stopped")
        file.write_bytes(b"not a database" * 100)
        refused = await office.ask("refused")
        file.unlink()
        served = await office.ask("served")
    assert (refused.status, json.loads(refused.body)["error"]["code"]) == (503, "upstream_spending_unsaved")
    assert (served.status, prompts(paid)) == (200, ["served"])
    (total,) = read_totals(file).values()
    assert (total.requests, total.usd) == (1, pytest.approx(0.25))


@in_virtual_time
async def test_a_paid_request_that_was_never_sent_leaves_no_charge(tmp_path):
    async with Office(tmp_path) as office:
        own, paid = await office.add(), await office.add_fallback(spending=PRICE | {"usd_per_day": 100})
        await office.start()
        await own.fall_ill("stopped")
        await paid.fall_ill("stopped")
        replies = await asyncio.gather(*[office.later(max_tokens=count) for count in (1, 7, 33)])
    assert {reply.status for reply in replies} == {503}
    assert read_totals(tmp_path / "praxis.usage.db") == {}


def test_a_folder_that_cannot_be_written_points_to_usage_file(tmp_path):
    file = write(tmp_path / "conf", PAID_MODEL)
    loaded = load_partial(file, {})
    shutil.rmtree(file.parent)  # root can write to a read-only one
    with pytest.raises(ConfigRejected, match=r"usage_file: .*praxis\.usage\.db .* a writable directory"):
        build(loaded, outside([]))
