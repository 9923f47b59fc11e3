"""Real gateways that share keys, and requests at the one whose file states no limit."""

import asyncio
import hashlib
import json
from contextlib import AsyncExitStack

import pytest

from edge.config.problems import ConfigRejected
from edge.main import main
from tests.edge.kit.in_process_gateway import built
from tests.edge.kit.redis_servers import LONG_WINDOW_S, PATIENT, USES_100, chat, front, redis_server
from tests.kit.backends import backend

pytestmark = pytest.mark.slow

TENANTS = ("acme", "Anna@example.com", "free")
PRICE = {"input_price": 10_000, "output_price": 10_000}  # an answer costs 1 USD
USAGE = {
    "filter": "usage",
    "file": "usage.db",
    "upstreams": [{"cluster": "api", "model": "shared-model", "spending": PRICE}],
}
ROUTER = {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "api"}]}
HEADER = "X-OpenWebUI-User-Email"


def route(region="us", external=True, **options):
    candidate = {"name": "shared-model", "site": "here", "cluster": "api", "region": region}
    candidate |= {} if external is None else {"external": external}
    return {"filter": "grid_route", "local_site": "here", "candidates": [candidate], **options}


class Service(AsyncExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.store = self.enter_context(redis_server(folder))
        (folder / "secret").write_text("s" * 32)

    async def answer(self, _, wire):
        await wire.send(USES_100)

    async def start(self, name, *filters, **short_form):
        """Start a gateway with these *filters*, or in the short form. Only `first` has the keys."""
        if name == "first":
            keys = [{"tenant": each, "sha256": hashlib.sha256(each.encode()).hexdigest()} for each in TENANTS]
            (self.folder / name).mkdir()
            (self.folder / name / "keys.json").write_text(json.dumps({"keys": keys}))
        model = {"filter": "json_body_field", "field": "model", "header": "X-Model"}
        chain = [
            {"filter": "api_key_auth", "file": "keys.json"},
            model,
            *filters,
            {"filter": "load_balancer"},
        ]
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": [name]}],
            "filter_chains": [{"name": name, "filters": chain}],
            "clusters": [{"name": "api", "endpoints": [f"127.0.0.1:{self.api.port}"]}],
        }
        if short_form:
            config = {"listen": "127.0.0.1:0", "keys_file": "keys.json", **short_form}
        config["store"] = {"url": self.store.url, "keys_secret_file": str(self.folder / "secret"), **PATIENT}
        config["admin"] = {"address": "127.0.0.1:0"}
        gateway = await self.enter_async_context(front(self.folder / name, json.dumps(config)))
        await gateway.edge.reloader.reload()
        assert not gateway.edge.reloader.is_rejected()
        return gateway


@pytest.fixture
async def service(tmp_path):
    async with Service(tmp_path) as made:
        made.api = await made.enter_async_context(backend(made.answer))
        yield made


async def command(gateway, *words):
    return await asyncio.to_thread(main, [*words, "-c", str(gateway.edge.file)])


async def sync(gateway):
    await gateway.edge.reloader.reload()
    await gateway.edge.server._key_sync.prepare(gateway.edge.server.config, None)
    await gateway.edge.reloader.reload()


async def report(gateway):
    return (await gateway.admin("/status?limits")).json()["limits"]


async def statuses(gateway):
    return [(await gateway.ask(tenant)).status_code for tenant in TENANTS]


BARRED = {"acme": "deny", "anna@example.com": "deny"}
GRANTS = {"filter": "model_authorization", "default": ["other"], "tenants": {"free": ["*"]}}


@pytest.mark.parametrize(
    ("stating", "silent", "refusal"),
    [
        pytest.param([route(tenant_regions={name: ["eu"] for name in BARRED})], [route()], 503, id="regions"),
        pytest.param([route(tenant_external_egress=BARRED)], [route()], 503, id="egress"),
        pytest.param(
            [route(tenant_external_egress=BARRED)], [route(external=None)], 503, id="egress, unstated"
        ),
        pytest.param([route(tenant_external_egress=BARRED)], [ROUTER], 403, id="egress, with a router"),
        pytest.param([GRANTS, route()], [route()], 403, id="grants"),
        pytest.param(
            [GRANTS, route()], [GRANTS | {"default": ["*"], "tenants": {}}, route()], 403, id="own filter"
        ),
    ],
)
async def test_a_restriction_holds_at_both_gateways_in_any_letter_case(service, stating, silent, refusal):
    first, second = await service.start("first", *stating), await service.start("second", *silent)
    assert [status == 200 for status in await statuses(first)] == [False, False, True]
    assert await statuses(second) == [refusal, refusal, 200]
    assert "Try again later" not in (await second.ask()).text
    assert bool((await report(second))["problems"]) == (ROUTER in silent)


async def test_a_budget_and_a_quota_have_one_count_and_outlast_the_store(service, capfd):
    quota = {
        "filter": "quota",
        "window_secs": LONG_WINDOW_S,
        "overshoot_percent": 0,
        "tenants": {"free": {"requests": 2}},
    }
    first = await service.start(
        "first", quota, route(), USAGE | {"usd_per_month": {"default": 2, "free": None}}
    )
    assert await statuses(first) == [200] * 3
    second = await service.start("second", route(), USAGE)
    assert await statuses(second) + await statuses(second) == [200] * 3 + [429] * 3
    service.store.kill()
    assert await command(second, "-t") == 0
    assert "inherits usd_per_month: 2 by default" in capfd.readouterr().out
    (service.folder / "second/keys.json.limits").write_text("{")
    with pytest.raises(ConfigRejected, match="is damaged: delete it"):
        built(second.edge.file)


async def test_an_inherited_budget_without_prices_is_reported_and_spares_no_paid_api(service):
    await service.start("first", route(), USAGE | {"usd_per_month": 2})
    second = await service.start("second", route())
    assert await second.statuses(1) == [503]
    assert "limits nothing" in (await report(second))["problems"][0]
    server = {"url": "https://relay.example.com/v1", "api_key_file": str(service.folder / "secret")}
    third = await service.start("third", models=[{"name": "chat", "servers": [server]}])
    assert "cannot count chat" in (await report(third))["problems"][0]


async def test_an_inherited_egress_rule_bars_a_vendor_among_the_short_forms_servers(service):
    await service.start("first", route(tenant_external_egress=BARRED))
    server = {"url": "https://api.openai.com/v1", "proxy": f"http://127.0.0.1:{service.api.port}"}
    second = await service.start("second", models=[{"name": "shared-model", "servers": [server]}])
    assert "your allowed regions and vendors" in (await second.ask()).text


async def test_limits_stay_until_a_gateway_that_is_gone_is_forgotten(service, capfd):
    first = await service.start("first", route(default_regions=["eu"]))
    second = await service.start("second", route())
    third = await service.start("third", route(default_regions=["eu", "us"]))
    assert "the default of regions differs" in (await report(third))["differences"][0]
    assert 'praxis_limits_differing{reason="files"} 1.0' in (await third.admin("/metrics")).text
    (gone,) = second.edge.server.config.limits.known.documents
    assert await command(second, "forget", gone) == 1
    assert "is running" in capfd.readouterr().err
    await first.edge.server.stop(0)
    service.store.call("HINCRBY", "praxis:gateways", gone, -180)
    await sync(second)
    assert f"`praxis-edge forget {gone}`" in (await report(second))["problems"][0]
    assert await second.statuses(1) == [503]
    assert await command(second, "forget", gone) == 0
    await sync(second)
    assert (await second.statuses(1), (await report(second))["problems"]) == ([200], [])


async def test_a_removed_key_is_reported_until_it_is_revoked(service):
    first, second = await service.start("first", route()), await service.start("second", route())
    file = service.folder / "first/keys.json"
    file.write_text(json.dumps({"keys": json.loads(file.read_text())["keys"][1:]}))
    await sync(first)
    assert await first.statuses(1) + await second.statuses(1) == [401, 200]
    (problem,) = (await report(first))["problems"]
    assert await command(first, *problem.split("`")[1].split()[1:]) == 0
    for gateway in (first, second):
        await sync(gateway)
        assert (await gateway.statuses(1), (await report(gateway))["problems"]) == ([401], [])


def edit_route(gateway, **options):
    config = json.loads(gateway.edge.file.read_text())
    config["filter_chains"][0]["filters"][2] = route(**options)
    gateway.edge.file.write_text(json.dumps(config))


@pytest.mark.long
async def test_a_rejected_file_lets_nobody_past_a_new_entry(service, capfd):
    first, second = await service.start("first", route()), await service.start("second", route())

    async def create(*words):
        assert await command(first, "key", "create", *words) == 0
        return capfd.readouterr().out.strip()

    async def ask(key, *people):
        await sync(first)
        await sync(second)
        headers = [{"Authorization": f"Bearer {key}", HEADER: person} for person in people]
        replies = [await second.client.post("/v1/chat/completions", headers=h, json=chat()) for h in headers]
        return [reply.status_code for reply in replies]

    webui = await create("webui", "--users-from", HEADER)
    assert await ask(webui, "eu", "us") == [200, 200]

    edit_route(second, typo=1)
    regions = {"webui/eu": ["eu"], "webui/us": ["us"], "anna@example.com": ["eu"]}
    edit_route(first, tenant_regions=regions)
    assert await ask(webui, "eu", "us", "other") == [503, 503, 200]
    assert await statuses(second) == [200, 503, 200]
    edit_route(second)
    assert await ask(webui, "eu", "us", "other") == [503, 200, 200]

    regions["new"] = ["eu"]
    edit_route(first, tenant_regions=regions, typo=1)
    new = await create("new")
    assert await ask(new, "anyone") == [401]
    edit_route(first, tenant_regions=regions)
    assert await ask(new, "anyone") == [503]

    edit_route(second, typo=1)
    edit_route(first, tenant_regions=regions | {"free": ["us"]}, default_regions=["eu"])
    assert await ask(webui, "other") + await statuses(second) == [503, 503, 503, 503]
    assert "store_unread" in (await second.admin("/readyz")).text
    edit_route(second)
    assert await ask(webui, "other") + await statuses(second) == [503, 503, 503, 200]
    assert (await second.admin("/readyz")).status_code == 200


async def test_each_person_behind_a_key_has_a_budget_and_the_keys_restrictions(service, capfd):
    budgets = {"usd_per_month": {"default": 1, "webui/boss@example.com": 2, "webui/Intern": 0}}
    capped = USAGE | {"upstreams": [USAGE["upstreams"][0] | {"spending": PRICE | {"usd_per_month": 100}}]}
    regions = {
        "webui/Guest": ["eu"],
        "eu-chat": ["eu"],
        "webui/eu@example.com": ["eu"],
        "eu-chat/boss@example.com": ["us"],
    }
    first = await service.start("first", route(tenant_regions=regions), capped | budgets)
    second = await service.start("second", route(), USAGE)
    assert await command(second, "key", "create", "webui", "--users-from", HEADER) == 1
    assert "add `usd_per_month: 100` to the spending of shared-model" in capfd.readouterr().err
    keys = {}
    for name in ("webui", "eu-chat"):
        assert await command(first, "key", "create", name, "--users-from", HEADER) == 0
        keys[name] = capfd.readouterr().out.strip()
    await sync(second)

    async def ask(person, key="webui"):
        headers = {"Authorization": f"Bearer {keys[key]}"} | ({} if person is None else {HEADER: person})
        return (await second.client.post("/v1/chat/completions", headers=headers, json=chat())).status_code

    people = [
        "Anna@example.com",
        "anna@example.com",
        None,
        None,
        *["boss@example.com"] * 3,
        "eu@example.com",
        "a b",
        "",
    ]
    assert [await ask(person) for person in people] == [200, 429, 200, 429, 200, 200, 429, 503, 400, 400]
    assert [await ask(person) for person in ("Intern", "Guest")] == [429, 503]
    assert [await ask(person, "eu-chat") for person in ("bob@example.com", "boss@example.com")] == [503, 503]
    assert not any("example.com" in repr(request) for request in service.api.received)
