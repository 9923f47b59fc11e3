"""Gateways on one real store have one budget and one list of keys, whatever is lost or restored."""

import asyncio
import hashlib
import json
import shutil
import time
from contextlib import AsyncExitStack

import pytest
import yaml

from edge.admin.secret_check import find_missing_secrets
from edge.config.problems import ConfigRejected
from edge.filters.grid_route.response_owners import record_of
from edge.filters.usage.filter import Usage
from edge.keys.key_store import create_key, list_keys, revoke_keys
from edge.main import main
from edge.money.periods import day_of
from edge.money.runs import start_run
from edge.money.shares import Item
from edge.money.storage.usage_file import Amounts, UsageKey, writing
from edge.server.owner_records import RecordsInFile
from tests.edge.kit.redis_servers import PATIENT, USES_100, front, json_reply, quota_config, redis_server
from tests.edge.kit.usage_files import add_usage
from tests.kit.backends import backend
from tests.kit.eventually import becomes, soon
from tests.kit.guides import blocks
from tests.kit.ports import dead_port

pytestmark = pytest.mark.slow

PRICE = {"input_price": 10_000, "output_price": 10_000}  # an answer costs 1 USD
ACME = {"tenant": "acme", "sha256": hashlib.sha256(b"acme").hexdigest()}
SHARED_KEYS = {"keys_secret_file": "secret"}


class Service(AsyncExitStack):
    """A store, a paid API, and gateways by the name of their folder."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.store = self.enter_context(redis_server(folder))

    async def answer(self, _, wire):
        await wire.send(USES_100)

    def gateway(self, name, spending=None, store=None, is_alone=False, **settings):
        folder = self.folder / name
        if not folder.exists():
            folder.mkdir()
            (folder / "keys.json").write_text(json.dumps({"keys": [ACME]}))
        (folder / "secret").write_text("s" * 32)
        server = {"url": f"http://127.0.0.1:{self.api.port}", "spending": PRICE | (spending or {})}
        config = {
            "listen": "127.0.0.1:0",
            "keys_file": "keys.json",
            "store": {"url": self.store.url, **PATIENT, **(store or {})},
            "models": [{"name": "shared-model", "servers": [server]}],
            "usd_per_month": 100,
        }
        if is_alone:
            del config["store"]
        config |= settings
        if config["usd_per_month"] is None:
            del config["usd_per_month"]
        return front(folder, json.dumps(config))

    async def start(self, names, **settings):
        return [await self.enter_async_context(self.gateway(name, **settings)) for name in names]

    async def revoke(self, name):
        config = str(self.folder / name / "praxis.yaml")
        return await asyncio.to_thread(main, ["key", "revoke", "acme", "-c", config])

    def tenants(self, name):
        return {key.tenant for key in list_keys(self.folder / name / "keys.json")}


@pytest.fixture
async def service(tmp_path, monkeypatch):
    monkeypatch.setattr("edge.filters.usage.journal._STORE_WAIT_S", 0)
    async with Service(tmp_path) as made:
        made.api = await made.enter_async_context(backend(made.answer))
        yield made


async def spent(gateway):
    """Ask twice, since the first transaction's result has been published once the second answers."""
    for _ in range(2):
        reply = await gateway.client.get("/v1/spend", headers={"Authorization": "Bearer acme"})
    return reply.json()["month"]["usd"]


@pytest.mark.parametrize(
    ("limit", "refusal"),
    [
        ({"usd_per_month": 3}, 429),
        ({"spending": {"usd_per_month": 3}}, 503),
        ({"spending": {"account": "a"}, "accounts": {"a": {"usd_per_month": 3}}}, 503),
    ],
)
async def test_a_burst_at_two_gateways_stops_at_one_limit(service, limit, refusal):
    gateways = await service.start("ab", **limit)
    replies = await asyncio.gather(*(each.ask(max_tokens=100) for each in gateways * 6))
    assert sorted(reply.status_code for reply in replies) == [200] * 3 + [refusal] * 9
    assert [await spent(each) for each in gateways] == [3, 3]


@pytest.mark.parametrize("fate", ["kept", "restored", "deleted", "copied"])
async def test_spend_counts_once_whatever_becomes_of_a_usage_file(service, tmp_path, fate):
    for backup in ("old", "new"):
        async with service.gateway("a") as first:
            await first.ask()
        shutil.copytree(tmp_path / "a", tmp_path / backup)
    names = {"kept": ["a"], "restored": ["old"], "deleted": ["b"], "copied": ["a", "new"]}[fate]
    for count, gateway in enumerate(await service.start(names), 3):
        await gateway.ask()
        assert await spent(gateway) == count


@pytest.mark.parametrize("order", ["ab", "ba"])
@pytest.mark.parametrize("is_copy", [True, False])
async def test_spend_from_before_the_store_counts_once(service, tmp_path, order, is_copy):
    async with service.gateway("a", is_alone=True) as original:
        await original.ask()
        await spent(original)
        if is_copy:
            (tmp_path / "b").mkdir()
            for name in ("keys.json", "praxis.usage.db"):
                shutil.copy(tmp_path / "a" / name, tmp_path / "b")
        await original.ask()
    async with service.gateway("b", is_alone=True) as second:
        await second.statuses(2)
    first, last = await service.start(order)
    await spent(first)
    assert [await spent(last), await spent(first)] == [4, 4]


async def join_with_earlier_spend(service, name, usd):
    """Start and stop a gateway whose usage file names no runs, and return the spend that it reports."""
    starting = service.gateway(name)
    row = UsageKey(day_of(time.time()), "acme", "", "m", is_paid=True)
    add_usage(service.folder / name / "praxis.usage.db", {row: Amounts(1, usd=usd)})
    async with starting as gateway:
        return await spent(gateway)


@pytest.mark.parametrize(("other_usd", "warns"), [(1, True), (2, True), (3, False)])
async def test_files_of_an_earlier_release_both_count_until_one_is_declared_a_copy(
    service, tmp_path, caplog, other_usd, warns
):
    await join_with_earlier_spend(service, "a", 2)
    assert await join_with_earlier_spend(service, "b", other_usd) == 2 + other_usd
    assert any("mark-copy" in getattr(each, "reason", "") for each in caplog.records) == warns

    def mark(name, at):
        return main(["mark-copy", day_of(at), "-c", str(tmp_path / name / "praxis.yaml")])

    assert mark("b", time.time() - 86_400) == 1
    assert mark("b", time.time()) == (0 if warns else 1)
    copy, original = await service.start("ba")
    await copy.ask()
    total = 3 if warns else 6
    assert [await spent(copy), await spent(original)] == [total, total]
    assert mark("a", time.time()) == (1 if warns else 0)


async def test_two_files_that_are_each_declared_the_copy_still_count_once(service, tmp_path):
    for name, usd in (("a", 2), ("b", 2), ("a", 0)):
        await join_with_earlier_spend(service, name, usd)
    for name in "ab":
        assert main(["mark-copy", day_of(time.time()), "-c", str(tmp_path / name / "praxis.yaml")]) == 0
    for name in "abac":
        assert await join_with_earlier_spend(service, name, 0) == 2


def test_only_this_month_and_the_last_one_in_use_keep_their_shares(tmp_path):
    with writing(tmp_path / "usage.db") as database:
        for month in ("2026-11", "2026-12", "2027-01", "2030-01", "2030-01"):
            start_run(database, month, {Item("tenant", "acme", "", f"{month}-01"): 1.0})
        assert set(database.execute("SELECT month FROM shares")) == {("2027-01",), ("2030-01",)}


@pytest.mark.parametrize("command", ["zrangebyscore", "hvals"])
async def test_a_store_that_refuses_only_spend_or_keys_is_reported_as_down(service, command):
    service.store.call("ACL", "SETUSER", "default", f"-{command}")
    (gateway,) = await service.start("a", store=SHARED_KEYS, admin={"address": "127.0.0.1:0"})
    await soon(lambda: service.store.call("EXISTS", "praxis:probe"), "the probe succeeds")
    assert await gateway.statuses(1) == [503 if command == "zrangebyscore" else 200]
    store = (await gateway.admin("/status")).json()["store"]
    assert (store["up"], store["last_failure"]) == (False, "write_refused")
    service.store.call("ACL", "SETUSER", "default", f"+{command}")
    await gateway.sees_store(up=True)


async def test_an_imported_key_is_shared_and_does_not_outlive_its_revocation(service, tmp_path, caplog):
    (tmp_path / "mounted.json").write_text(json.dumps({"keys": [ACME]}))
    importing = SHARED_KEYS | {"keys_import_file": str(tmp_path / "mounted.json")}
    for name in "abc":
        (tmp_path / name).mkdir()
    for name, store in (("a", importing), ("b", SHARED_KEYS)):
        async with service.gateway(name, store=store) as gateway:
            await gateway.edge.reloader.reload()
            assert await gateway.statuses(1) == [200]
    assert await service.revoke("b") == 0
    async with service.gateway("a", store=importing):
        service.store.kill()
    assert any("remove the revoked key" in getattr(each, "reason", "") for each in caplog.records)
    for restarted_or_new in await service.start("ac", store=importing):
        await restarted_or_new.edge.reloader.reload()
        assert await restarted_or_new.statuses(1) == [401]
    unready_for = find_missing_secrets(restarted_or_new.edge.server.config.secrets)
    assert unready_for == (tmp_path / "c/keys.json",)


async def test_a_reload_that_shares_a_new_key_file_leaves_the_gateway_ready(service, tmp_path):
    (gateway,) = await service.start("a")
    file = tmp_path / "a/praxis.yaml"
    config = json.loads(file.read_text())
    config["store"] |= SHARED_KEYS
    config["keys_file"] = "shared.json"
    file.write_text(json.dumps(config))
    await gateway.edge.reloader.reload()
    secrets = gateway.edge.server.config.secrets
    assert tmp_path / "a/shared.json" in secrets
    assert find_missing_secrets(secrets) == ()


async def test_a_revoked_key_does_not_return_through_the_configuration(service, tmp_path):
    (tmp_path / "keys.json").write_text(json.dumps({"keys": [ACME]}))
    revoke_keys(tmp_path / "keys.json", "acme")
    config = json.loads(quota_config(service.api.port, default={}))
    config["filter_chains"][0]["filters"][0]["file"] = "keys.json"
    async with front(tmp_path, json.dumps(config)) as gateway:
        assert await gateway.statuses(1) + await gateway.statuses(1, "globex") == [401, 200]


async def test_a_quotas_reject_does_not_refuse_tenants_outside_that_quota(service, tmp_path, capfd):
    async with service.gateway("a", tokens_per_day={"default": None, "other": 5}, usd_per_month=None):
        pass
    await asyncio.to_thread(main, ["--expand", "-c", str(tmp_path / "a/praxis.yaml")])
    config = yaml.safe_load(capfd.readouterr().out)
    (quota,) = (each for each in config["filter_chains"][0]["filters"] if each["filter"] == "quota")
    quota["on_store_failure"] = "reject"
    service.store.kill()
    async with front(tmp_path / "a", json.dumps(config)) as gateway:
        assert await gateway.statuses(1) == [200]


async def test_revoking_by_the_key_files_path_fails_without_the_store(service, tmp_path, capsys):
    await service.start("a", store=SHARED_KEYS)
    service.store.kill()
    command = ["key", "revoke", "acme", "--keys-file", str(tmp_path / "a/keys.json")]
    assert await asyncio.to_thread(main, command) == 1
    assert "other gateways still accept the key" in capsys.readouterr().err


@pytest.mark.parametrize("has_backup", [False, True])
async def test_a_store_is_refilled_even_with_a_stopped_gateways_spend(service, has_backup):
    (survivor,) = await service.start("a")
    await survivor.ask()
    await spent(survivor)
    backup = {key: service.store.call("DUMP", key) for key in service.store.call("KEYS", "*:spend:*s")}
    async with service.gateway("b") as stopped:
        await stopped.ask()
    assert await spent(survivor) == 2
    service.store.call("FLUSHALL")
    for key in backup if has_backup else ():
        service.store.call("RESTORE", key, 0, backup[key])
    assert await spent(survivor) == 2
    assert await spent(*await service.start("c")) == 2
    assert await spent(*await service.start("d", store={"key_prefix": "other"})) == 0


async def test_a_store_that_is_emptied_and_later_restored_is_refilled_again(service):
    (gateway,) = await service.start("a")
    for _ in range(10):  # more exchanges than the emptied store will see
        await spent(gateway)
    backup = {key: service.store.call("DUMP", key) for key in service.store.call("KEYS", "*:spend:*s")}
    service.store.call("FLUSHALL")
    await gateway.ask()
    await spent(gateway)
    for key, content in backup.items():
        service.store.call("RESTORE", key, 0, content, "REPLACE")
    await spent(gateway)
    assert await spent(*await service.start("b")) == 1


def stored_usd(store):
    """Return the tenants' spend in the store, without making any gateway exchange."""
    total = 0
    for key in store.call("KEYS", "*:shares"):
        for text in store.call("HVALS", key):
            match json.loads(text):
                case [["tenant", _, "", _], _, _, usd]:
                    total += usd
    return round(total, 6)


@pytest.mark.parametrize("priced_by", ["quota", pytest.param("tariff", marks=pytest.mark.long)])
async def test_an_idle_gateway_sends_the_spend_of_an_outage(service, tmp_path, priced_by):
    """Without a tariff, only the unsent spend makes an idle gateway open its usage file."""
    starting = service.gateway("a", on_store_failure="local")
    if priced_by == "quota":
        store = {"url": service.store.url, **PATIENT}
        prices = {"*": {"input": 10_000, "output": 10_000}}
        config = json.loads(quota_config(service.api.port, store, default={}, prices=prices))
        usage = {"filter": "usage", "file": "usage.db", "spend_path": "/v1/spend"}
        config["filter_chains"][0]["filters"].insert(-1, usage)
        starting = front(tmp_path, json.dumps(config))
    async with starting as gateway:
        await gateway.ask()
        assert await spent(gateway) == 1
        service.store.kill()
        assert await gateway.statuses(1) == [200]
        assert await spent(gateway) == 2
        service.store.start()
        await soon(lambda: stored_usd(service.store) == 2, "the store has both requests")


async def test_a_usage_file_that_is_deleted_under_its_gateway_takes_no_spend_along(service, tmp_path):
    async with service.gateway("b") as other:
        await other.ask()
    (gateway,) = await service.start("a")
    await gateway.ask()
    await spent(gateway)
    (tmp_path / "a/praxis.usage.db").unlink()
    await gateway.ask()
    assert await spent(gateway) == 3
    assert stored_usd(service.store) == 3


@pytest.mark.parametrize(
    ("policy", "statuses"), [("local", [200, 429]), ("reject", [503, 503]), (None, [503, 503])]
)
async def test_a_restart_during_an_outage_follows_on_store_failure(service, policy, statuses):
    for name in "ab":
        async with service.gateway(name) as gateway:
            await gateway.ask()
    service.store.kill()
    (gateway,) = await service.start("b", usd_per_month=3, on_store_failure=policy)
    assert await gateway.statuses(2) == statuses


async def test_a_request_outwaits_a_restart_of_the_store(service, monkeypatch):
    monkeypatch.setattr("edge.filters.usage.journal._STORE_WAIT_S", 600)
    (gateway,) = await service.start("a", usd_per_month=2)
    assert await gateway.statuses(1) == [200]
    service.store.kill()
    waiting = asyncio.ensure_future(gateway.statuses(2))
    (usage,) = gateway.edge.server.config.filters(Usage)
    await soon(lambda: usage.journal.has_waiting, "the request waits")
    service.store.start()
    assert await waiting == [200, 429]


async def test_nothing_old_brings_a_revoked_key_back(service, tmp_path):
    for name in "abc":
        async with service.gateway(name, store=SHARED_KEYS) as gateway:
            assert await gateway.statuses(1) == [200]
    backup = service.store.call("DUMP", "praxis:keys")
    assert await service.revoke("a") == 0
    async with service.gateway("b", store=SHARED_KEYS) as returned:
        assert await returned.statuses(1) == [401]
    service.store.call("RESTORE", "praxis:keys", 0, backup, "REPLACE")
    shutil.copy(tmp_path / "c/keys.json", tmp_path / "b")
    for gateway in await service.start("bc", store=SHARED_KEYS):
        assert await gateway.statuses(1) == [401]


async def test_a_revocation_without_the_store_fails_and_arrives_later(service, capsys):
    _, other = await service.start("ab", store=SHARED_KEYS, usd_per_month=None)
    service.store.kill()
    assert await service.revoke("a") == 1
    assert "the store cannot be reached" in capsys.readouterr().err
    assert service.tenants("a") == set()
    assert await other.statuses(1) == [200]
    service.store.start()
    await soon(lambda: not service.tenants("b"), "the revocation arrives")


async def test_a_month_of_more_shares_than_one_exchange_holds_arrives_whole(service, tmp_path):
    first = service.gateway("a")
    tenants = [*map(str, range(1100)), "acme"]
    rows = {UsageKey(day_of(time.time()), name, "", "m", is_paid=True): Amounts(1, usd=2) for name in tenants}
    add_usage(tmp_path / "a/praxis.usage.db", rows)
    async with first as gateway:
        assert await spent(gateway) == 2
    assert await spent(*await service.start("b")) == 2


async def test_only_records_signed_for_this_prefix_become_keys(service, tmp_path):
    for name, prefix in (("a", "praxis"), ("stranger", "other")):
        (tmp_path / name).mkdir()
        create_key(tmp_path / name / "keys.json", name)
        await service.start([name], store=SHARED_KEYS | {"key_prefix": prefix})
    own = max(service.store.call("HVALS", "praxis:keys"), key=len)
    foreign = max(service.store.call("HVALS", "other:keys"), key=len)
    edited = own.partition(b"{")[0] + json.dumps(ACME).encode()
    service.store.call("HSET", "praxis:keys", "1", foreign, "2", edited, "3", b"\xff \xff")
    (tmp_path / "new").mkdir()
    await service.start(["new"], store=SHARED_KEYS)
    assert service.tenants("new") == {"a"}


@pytest.mark.parametrize(
    ("file", "why"), [("a/secret", "at least 32 bytes"), ("a/keys.json.revoked", "line 1")]
)
async def test_a_damaged_file_stops_the_start(service, tmp_path, file, why):
    gateway = service.gateway("a", store=SHARED_KEYS)
    (tmp_path / file).write_text("short")
    with pytest.raises(ConfigRejected, match=why):
        await service.enter_async_context(gateway)


async def test_only_a_new_gateway_with_limits_waits_for_the_spend(service):
    async with service.gateway("old") as old:
        await soon(lambda: not old.edge.server.lacks_shared_state(), "it has the spend")
    service.store.kill()
    rows = [("old", 100, False), ("unlimited", None, False), ("new", 100, True), ("new", 100, True)]
    for name, budget, waits in rows:
        async with service.gateway(name, usd_per_month=budget, admin={"address": "127.0.0.1:0"}) as gateway:
            assert await gateway.statuses(1) == [503 if budget else 200]
            assert (await gateway.admin("/readyz")).status_code == (503 if waits else 200), name
    service.store.start()
    async with service.gateway("new") as new:
        await soon(lambda: not new.edge.server.lacks_shared_state(), "it has the spend")


async def test_only_a_new_gateway_waits_for_keys_that_it_can_verify(service):
    (service.folder / "other").write_text("o" * 32)
    other = {"keys_secret_file": str(service.folder / "other")}
    async with service.gateway("old", store=SHARED_KEYS) as old:
        assert await old.statuses(1) == [200]
    rows = [("new", other, True), ("new", other, True), ("new", SHARED_KEYS, False), ("old", other, False)]
    for name, store, waits in rows:
        async with service.gateway(name, store=store) as gateway:
            assert await gateway.statuses(1) == [200]
            assert gateway.edge.server.lacks_shared_state() is waits, name


async def test_the_guides_acl_allows_everything_that_is_shared(service):
    (rules,) = blocks("docs/guides/gateway/several-gateways.md#choose-a-store", "text")
    service.store.call("ACL", "SETUSER", "edge", "on", ">word", *rules.split())
    password = service.folder / "password"
    password.write_text("word")
    store = {"url": service.store.url.replace("//", "//edge@"), "password_file": str(password), **SHARED_KEYS}
    async with service.gateway("one", store=store, tokens_per_day=1000) as gateway:
        assert (await gateway.ask(session="one")).status_code == 200
        await gateway.sees_store(up=True)
    assert service.store.call("ACL LOG") == []


@pytest.mark.parametrize(("secret", "waits"), [("s", False), ("o", True)])
@pytest.mark.parametrize("has_started", [False, True])
async def test_a_new_gateways_own_key_does_not_pass_for_the_shared_ones(service, secret, waits, has_started):
    await service.start(["old"], store=SHARED_KEYS)
    folder = service.folder / "new"
    folder.mkdir()
    (folder / "own").write_text(secret * 32)
    store = {"keys_secret_file": "own"}
    async with service.gateway("new", store=store):
        pass
    if not has_started:
        for file in [*folder.glob("keys.json*"), *folder.glob("*.db")]:
            file.unlink()
    assert await asyncio.to_thread(main, ["key", "create", "carol", "-c", str(folder / "praxis.yaml")]) == 0
    async with service.gateway("new", store=store, usd_per_month=None) as new:
        # It inherits a budget, and so waits for the spend too.
        await soon(lambda: not new.edge.server._usage_saver.lacks_shared_spend, "it has the spend")
        assert new.edge.server.lacks_shared_state() is waits


@pytest.mark.parametrize("has_other_keys", [False, True])
async def test_a_joining_site_waits_for_a_store_that_is_down(service, has_other_keys):
    service.store.kill()
    site = service.gateway("west", store=SHARED_KEYS, usd_per_month=None)
    (service.folder / "west/keys.json.names").write_text(f"{ACME['sha256']} west\n")
    if has_other_keys:
        create_key(service.folder / "west/keys.json", "alice", None, None)
    async with site as west:
        assert west.edge.server.lacks_shared_state() is not has_other_keys
        service.store.start()
        await soon(lambda: not west.edge.server.lacks_shared_state(), "it has the keys")


@pytest.mark.parametrize(
    "limit",
    [
        {"usd_per_month": 8},
        {"spending": {"usd_per_day": 8}},
        {"spending": {"account": "a"}, "accounts": {"a": {"usd_per_month": 8}}},
    ],
)
async def test_in_an_outage_each_gateway_spends_its_share_also_across_a_restart(service, limit):
    limit = limit | {"on_store_failure": "local"}
    (other,) = await service.start("b", **limit)
    async with service.gateway("a", **limit) as first:
        for gateway in (first, other):
            assert await gateway.statuses(1) == [200]
            await spent(gateway)
        assert await spent(first) == await spent(other) == 2
        service.store.kill()
        assert await first.statuses(2) == [200, 200]
    async with service.gateway("a", **limit) as restarted:
        assert await restarted.statuses(2) == [200, 503]
        assert await other.statuses(3) == [200] * 3
        refused = await other.ask()
        assert (refused.status_code, refused.json()["error"]["code"]) == (503, "upstream_spending_unsaved")
        assert "x-should-retry" not in refused.headers
    assert len(service.api.received) == 8


@pytest.mark.parametrize(("running", "admitted"), [(2, 4), (6, 2)])
async def test_an_outage_leaves_room_for_what_runs_at_another_gateway(service, running, admitted):
    may_end = asyncio.Event()

    async def answer(request, wire):
        if b"slow" in request.body:
            await may_end.wait()
        await wire.send(json_reply({"usage": {"prompt_tokens": 0, "completion_tokens": 100}}))

    service.api = await service.enter_async_context(backend(answer))
    settings = {"usd_per_month": 8, "spending": {"input_price": 0}, "on_store_failure": "local"}
    (busy,) = await service.start("b", **settings)
    async with service.gateway("a", **settings) as first:
        slow = asyncio.gather(*[busy.ask(user="slow", max_tokens=100) for _ in range(running)])
        await soon(lambda: len(service.api.received) == running, "the requests run")
        assert await spent(busy) == await spent(first) == 0
        service.store.kill()
        assert await first.statuses(1) == [200]
        may_end.set()
        await slow
    async with service.gateway("a", **settings) as restarted:
        assert await restarted.statuses(admitted) == [200] * (admitted - 1) + [503]


async def serve_responses(service):
    """Make the API answer with a response's ID, and give bob a key at the gateway b."""

    async def answer(_, wire):
        await wire.send(json_reply({"id": "resp_own"}))

    service.api = await service.enter_async_context(backend(answer))
    (service.folder / "b").mkdir()
    bob = {"tenant": "bob", "sha256": hashlib.sha256(b"bob").hexdigest()}
    (service.folder / "b/keys.json").write_text(json.dumps({"keys": [ACME, bob]}))


@pytest.mark.parametrize("loss", ["emptied", "restored from before the response", "joined later"])
async def test_a_store_gets_the_owners_of_responses_that_it_lacks(service, loss):
    await serve_responses(service)
    async with service.gateway("a", usd_per_month=None, is_alone=loss == "joined later") as first:
        assert (await first.ask(path="/v1/responses")).status_code == 200
        if loss != "joined later":
            await soon(lambda: service.store.call("KEYS", "praxis:responses-sent:*"), "the file is sent")
    if loss == "emptied":
        service.store.call("FLUSHALL")
    elif loss != "joined later":
        (mark,) = service.store.call("KEYS", "praxis:responses-sent:*")
        service.store.call("SET", mark, f"{int(time.time()) - 3600} 00 00")
        service.store.call("DEL", *service.store.call("KEYS", "praxis:response:*"))
    _, second = await service.start("ab", usd_per_month=None)
    await soon(lambda: service.store.call("KEYS", "praxis:response:*"), "the owner is back")
    for tenant, status in (("bob", 404), ("acme", 200)):
        reply = await second.ask(tenant, path="/v1/responses", previous_response_id="resp_own")
        assert reply.status_code == status


async def test_a_running_gateway_refills_an_emptied_store_with_many_owners(service):
    await serve_responses(service)
    await service.start("a", usd_per_month=None, usage_file="usage.db")
    for age_days, count in ((31, 10), (29, 1200)):
        file = RecordsInFile(service.folder / "a/usage.db", lambda days=age_days: time.time() - days * 86_400)
        await file.exchange([record_of(f"resp_{age_days}_{n}", "acme") for n in range(count)], [])
        await file.close()

    def owners():
        return service.store.call("KEYS", "praxis:response:*")

    for _ in range(2):
        service.store.call("FLUSHALL")
        await soon(lambda: len(owners()) == 1200, "the owners are back")
    assert 0 < service.store.call("PTTL", owners()[0]) <= 86_400_000


async def test_the_owner_of_a_response_is_known_at_every_gateway(service):
    await serve_responses(service)
    first, second = await service.start("ab", usd_per_month=None)
    assert (await first.ask(path="/v1/responses")).status_code == 200
    await soon(lambda: service.store.call("KEYS", "praxis:response:*"), "the owner is recorded")
    for tenant, status in (("bob", 404), ("acme", 200)):
        reply = await second.ask(tenant, path="/v1/responses", previous_response_id="resp_own")
        assert reply.status_code == status


@pytest.mark.parametrize("free_server", ["up", "down", "absent"])
async def test_a_request_waits_for_the_store_unless_a_free_server_can_take_it(
    service, monkeypatch, free_server
):
    monkeypatch.setattr("edge.filters.usage.journal._STORE_WAIT_S", 3600)
    free = await service.enter_async_context(backend(service.answer))
    servers = [{"url": f"http://127.0.0.1:{service.api.port}", "spending": PRICE}]
    if free_server != "absent":
        servers.append({"url": f"http://127.0.0.1:{free.port if free_server == 'up' else dead_port()}"})
    (gateway,) = await service.start("a", models=[{"name": "shared-model", "servers": servers}])
    for _ in range(4):  # which shows the gateway whether the free server is up
        assert (await gateway.ask()).status_code == 200
    service.store.kill()
    await gateway.sees_store(up=False)
    (usage,) = gateway.edge.server.config.filters(Usage)
    async with asyncio.TaskGroup() as group:
        replies = [group.create_task(gateway.ask()) for _ in range(4)]
        if free_server != "up":
            await soon(lambda: len(usage.journal._store_deadlines) == 4, "all wait for the store")
            service.store.start()
    assert [reply.result().status_code for reply in replies] == [200] * 4


async def test_a_tenants_gauges_cover_all_gateways(service):
    busy, idle = await service.start("ab", usd_per_month=4, admin={"address": "127.0.0.1:0"})
    await busy.statuses(3)
    series = 'praxis_tenant_spending_usd{period="month",tenant="acme"} 3.0'

    async def is_exported():
        return series in (await idle.admin("/metrics")).text

    await becomes(is_exported, True)
