"""Usage by key and model across restarts, and the spending caps."""

import asyncio
import json
import shutil
import sqlite3
from contextlib import closing

import pytest

from edge.config.problems import ConfigRejected
from edge.config.spending import Spending
from edge.keys.key_store import create_key, list_keys, revoke_keys
from edge.main import main
from edge.money.caps import Admission, Claim
from edge.money.liveness_lock import LivenessLock
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import Payee, Tariff
from edge.money.storage.charges import Charge, Entries
from edge.money.storage.usage_file import Amounts, UsageKey, read_totals
from edge.money.transaction import Batch, commit
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.model_servers import ModelServer
from tests.edge.kit.short_form_gateway import Office, in_virtual_time, prompts
from tests.edge.kit.two_hops import response
from tests.edge.kit.usage_files import add_usage
from tests.kit.backends import backend

pytestmark = pytest.mark.slow

# An answer has 11 input and 7 output tokens, and so costs 0.25 USD.
PRICE = {"input_price": 10_000, "output_price": 20_000}
OUTPUT_PRICE = {"input_price": 0, "output_price": 10_000}
MODEL = "models: [{name: m, servers: ['http://127.0.0.1:1']}]\n"
PAYEE = Payee("llama", "vendor")
ACCOUNT = UsageKey("2027-02-10", "alice", "", "llama", is_paid=True)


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
        (tmp_path / "paid.key").write_text("secret")
        own, paid = await office.add(), await office.add_fallback(request_usage=asks, api_key_file="paid.key")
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
        ["alice", first, "llama", "2", "22", "14", "0", "11", "7", "0.0000", "0.2500"],
        ["alice", second, "llama", "2", "22", "14", "0", "11", "7", "0.0000", "0.2500"],
        ["TOTAL", "-", "-", "4", "44", "28", "0", "22", "14", "0.0000", "0.5000"],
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


@pytest.mark.parametrize("stated", [{}, {"read_after_hang_up": False}])
@in_virtual_time
async def test_an_impatient_client_passes_a_cap_by_one_request(tmp_path, stated):
    async with Office(tmp_path) as office:
        paid = await office.add(spending=OUTPUT_PRICE | {"usd_per_day": 0.05} | stated)
        await office.start()
        for _ in range(3):
            request = office.later("work 40")
            await asyncio.sleep(1)
            request.cancel()
            await asyncio.sleep(16)
    assert len(prompts(paid)) == 1
    assert booked(tmp_path) == pytest.approx(0.07)


@in_virtual_time
async def test_a_silent_api_holds_a_reservation_until_the_timeout_and_costs_nothing(tmp_path):
    async with Office(tmp_path) as office:
        await office.add(spending=PRICE | {"usd_per_day": 0.05})
        await office.start(timeout_secs=5)
        request = office.later("work 100")
        await asyncio.sleep(1)
        request.cancel()
        await asyncio.sleep(5)
        assert (await office.ask()).status == 200
    assert booked(tmp_path) == pytest.approx(0.25)


@pytest.mark.parametrize(
    ("settings", "fields", "at_once"),
    [
        ({}, {"max_tokens": 100}, 3),
        ({"set_params": {"max_tokens": 100}}, {"max_tokens": 9000}, 3),
        ({"set_params": {"max_tokens": 100}}, {"max_tokens": 10}, 4),
        ({"drop_params": ["max_tokens"]}, {"max_tokens": 10}, 1),
        ({}, {}, 1),
        ({"set_params": {"max_completion_tokens": 100}}, {"max_completion_tokens": 10}, 4),
        ({}, {"max_tokens": 10, "thread": {"id": "t"}}, 1),
        ({"set_params": {"n": 3}}, {"max_tokens": 100}, 1),
    ],
)
@in_virtual_time
async def test_a_request_reserves_the_most_that_it_can_cost_and_the_rest_wait(
    tmp_path, caplog, settings, fields, at_once
):
    async with Office(tmp_path) as office:
        paid = await office.add(spending=OUTPUT_PRICE | {"input_price": 3, "usd_per_day": 3}, **settings)
        await office.start()
        requests = [office.later("work 1", **fields) for _ in range(4)]
        await asyncio.sleep(0.5)
        assert len(prompts(paid)) == at_once
        assert {reply.status for reply in await asyncio.gather(*requests)} == {200}
    assert "spending cap reached" not in caplog.messages
    assert booked(tmp_path) == pytest.approx(4 * 0.070033)


def booked(folder):
    return sum(each.usd for each in read_totals(folder / "praxis.usage.db").values())


def claim(usd, arrived_at=1.0, **caps):
    spending = Spending(**PRICE, **caps)
    tariff = Tariff("paid", PAYEE, spending, PriceList(spending.typed_prices))
    return Claim(tariff, ACCOUNT, tariff.caps_for("alice"), usd, Charge(usd=usd / 2), arrived_at)


def verdicts(file, process, *claims):
    batch = Batch(ACCOUNT.day, Entries(), [], list(claims), {PAYEE: ""})
    return list(commit(file, process, batch).verdicts.values())


@pytest.mark.parametrize(
    ("spent_on", "cap", "verdict"),
    [
        ("2027-02-10", "usd_per_day", Admission.CAPPED),
        ("2027-02-09", "usd_per_day", Admission.ADMITTED),
        ("2027-02-01", "usd_per_month", Admission.CAPPED),
        ("2027-01-31", "usd_per_month", Admission.ADMITTED),
    ],
)
def test_a_cap_counts_its_day_or_month_also_in_a_file_without_payees(tmp_path, spent_on, cap, verdict):
    file = tmp_path / "usage.db"
    for account in (ACCOUNT._replace(day=spent_on), ACCOUNT._replace(model="other")):
        add_usage(file, {account: Amounts(usd=5)})
    with closing(LivenessLock(file)) as process:
        assert verdicts(file, process, claim(1, **{cap: 5})) == [verdict]


def test_processes_take_turns_under_a_cap_and_a_dead_one_keeps_only_its_charge(tmp_path):
    file = tmp_path / "usage.db"
    first, second, third = (claim(4, arrived_at, usd_per_day=4) for arrived_at in (1, 2, 3))
    with closing(LivenessLock(file)) as patient, closing(LivenessLock(file)) as busy:
        with closing(LivenessLock(file)) as dying:
            assert verdicts(file, dying, first) == [Admission.ADMITTED]
            assert verdicts(file, patient, second) == [Admission.WAIT]
        assert verdicts(file, busy, third) == [Admission.WAIT]
        assert verdicts(file, patient, second) == [Admission.ADMITTED]
        patient.close()
        assert verdicts(file, busy, third) == [Admission.CAPPED]
    assert list(tmp_path.iterdir()) == [file]


def test_several_processes_add_to_one_private_file(tmp_path):
    file, account = tmp_path / "usage.db", UsageKey("2027-01-31", "it's; a\ttenant", "", "m", is_paid=False)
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
            code = json.loads(reply.body)["error"]["code"]
            answers.add((reply.status, code, reply.fields[b"x-should-retry"]))
            assert b"retry-after" not in reply.fields
            await asyncio.sleep(0.4)
    assert answers == {(503, "upstream_spending_cap", b"false")}


@in_virtual_time
async def test_a_gateway_that_is_killed_as_a_paid_request_arrives_has_counted_it(tmp_path):
    spending = OUTPUT_PRICE | {"usd_per_day": 1, "read_after_hang_up": True}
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


@in_virtual_time
async def test_a_folder_that_cannot_be_written_stops_only_capped_upstreams(tmp_path, caplog):
    async with Office(tmp_path) as office:
        own, paid = await office.add(), await office.add_fallback(spending=PRICE | {"usd_per_day": 1})
        await office.start(usage_file="absent/usage.db")  # root can write to a read-only one
        assert (await office.ask()).status == 200
        await own.fall_ill("stopped")
        assert (await office.ask()).status == 503
    assert not prompts(paid)
    assert "the usage file cannot be written" in caplog.messages


@in_virtual_time
async def test_each_upstream_of_a_model_has_its_own_cap_and_metric(tmp_path):
    async with Office(tmp_path) as office:
        first = await office.add(spending=PRICE | {"usd_per_month": 0.5})
        second = await office.add_fallback(spending=PRICE | {"usd_per_day": 0.75})
        await office.start()
        assert [(await office.ask()).status for _ in range(6)] == [200] * 5 + [503]
        scraped = office.edge.process.metrics.metrics.scrape().decode()
    assert (len(prompts(first)), len(prompts(second))) == (2, 3)
    for name in ("praxis_spending_usd", "praxis_spending_cap_usd"):
        assert f'{name}{{cluster="127.0.0.1-{first.port}",model="llama",period="month"}} 0.5' in scraped


@pytest.mark.parametrize(
    ("change", "status"),
    [({"name": "new"}, 503), ({"model": "new"}, 503), ({"name": "a", "model": "b"}, 200)],
)
@in_virtual_time
async def test_a_cap_outlasts_a_rename_and_only_another_model_starts_afresh(tmp_path, caplog, change, status):
    async with Office(tmp_path) as office:
        await office.add(spending=PRICE | {"usd_per_month": 0.25})
        office.model["model"] = "llama"
        await office.start()
        await office.ask()
        office.model.update(change)
        await office.reload()
        assert (await office.ask(model=office.model["name"])).status == status
    assert ("earlier spending counts towards no cap" in caplog.messages) == (status == 200)


@in_virtual_time
async def test_a_usage_file_that_loses_spend_is_reported(tmp_path, caplog):
    async with Office(tmp_path) as office:
        await office.add(spending=PRICE | {"usd_per_month": 1})
        await office.start()
        await office.ask()
        await asyncio.sleep(2)
        (tmp_path / "praxis.usage.db").write_bytes(b"")
    assert caplog.messages.count("the usage file is new, so spending caps start at zero") == 2
    assert "this month's spending fell" in caplog.messages


@pytest.mark.parametrize(("event", "status"), [("revoked", 401), ("cap lowered", 503), ("cap raised", 200)])
@in_virtual_time
async def test_a_request_that_waited_under_a_cap_meets_what_holds_then(tmp_path, event, status):
    spending = PRICE | {"usd_per_day": 1}
    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        await office.add(spending=spending)
        await office.start()
        running = office.later("work 3")
        await asyncio.sleep(0.5)
        waiting, leaving = office.later(key=bob), office.later()
        await asyncio.sleep(0.5)
        leaving.cancel()
        await asyncio.sleep(0.5)
        if event == "revoked":
            revoke_keys(tmp_path / "keys.json", "bob")
        else:
            spending["usd_per_day"] = 0 if event == "cap lowered" else 10**6
        await office.reload()
        assert ((await waiting).status, (await running).status) == (status, 200)
    assert booked(tmp_path) == pytest.approx(0.5 if status == 200 else 0.25)


@pytest.mark.parametrize(
    ("answer", "fields", "usd"),
    [
        (
            response(200, body=b'{"status": "queued", "output": [], "usage": null}'),
            {"background": True},
            0,
        ),
        (
            b'HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: {"type": "response.created"}\n\n',
            {"stream": True, "max_output_tokens": 200},
            2,
        ),
    ],
    ids=["a background response is refused", "a stream left during hidden reasoning"],
)
@in_virtual_time
async def test_output_that_never_passes_is_estimated_or_refused(tmp_path, answer, fields, usd):
    async with backend(answer) as api, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": OUTPUT_PRICE}]
        await office.start()
        request = office.later(path=b"/v1/responses", **fields)
        await asyncio.sleep(1)
        request.cancel()
        await asyncio.sleep(1)
    assert booked(tmp_path) == pytest.approx(usd)


@pytest.mark.parametrize(
    ("reported", "usd"),
    [
        ({"cost": 0.1}, 0.1),
        ({"cost": 0}, 0.25),  # a reseller may pass on a 0, and bill by its own prices
        ({"cost": 0.1, "is_byok": True, "cost_details": {"upstream_inference_cost": 2}}, 2.1),
    ],
)
@in_virtual_time
async def test_a_valid_cost_from_the_api_replaces_the_prices(tmp_path, reported, usd):
    body = json.dumps({"usage": {"prompt_tokens": 11, "completion_tokens": 7, **reported}}).encode()
    async with backend(response(200, body=body)) as api, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": PRICE}]
        await office.start()
        await office.ask()
    assert booked(tmp_path) == pytest.approx(usd)


def test_a_past_month_can_be_printed_day_by_day(tmp_path, capfd):
    write(tmp_path, MODEL)
    days = ("2026-12-31", "2027-01-01", "2027-01-31", "2027-02-01")
    add_usage(tmp_path / "praxis.usage.db", {ACCOUNT._replace(day=day): Amounts(1, usd=2) for day in days})
    printed = usage(tmp_path, capfd, "--since", days[1], "--until", days[2], "--daily")
    rows = [line.split() for line in printed.splitlines()[1:]]
    assert [(row[0], row[-1]) for row in rows] == [
        (days[1], "2.0000"),
        (days[2], "2.0000"),
        ("TOTAL", "4.0000"),
    ]


@in_virtual_time
async def test_a_reader_of_the_usage_file_stops_no_paid_request(tmp_path):
    async with Office(tmp_path) as office:
        await office.add(spending=PRICE | {"usd_per_day": 100})
        await office.start()
        await office.ask()
        with closing(sqlite3.connect(tmp_path / "praxis.usage.db")) as reader:
            reader.execute("BEGIN")
            assert reader.execute("SELECT * FROM usage").fetchone()
            assert (await office.ask()).status == 200
    assert booked(tmp_path) == pytest.approx(0.5)


def test_a_copy_of_the_usage_file_is_whole_beside_an_idle_reader(tmp_path):
    file = tmp_path / "usage.db"
    add_usage(file, {ACCOUNT: Amounts(1)})
    with closing(sqlite3.connect(file)) as reader:
        reader.execute("SELECT * FROM usage").fetchall()
        add_usage(file, {ACCOUNT: Amounts(1)})
        shutil.copy(file, tmp_path / "copy.db")
    assert read_totals(tmp_path / "copy.db") == {ACCOUNT: Amounts(2)}
