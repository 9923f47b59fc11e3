"""Every gateway of a store prints the vendor's bill, whatever has happened to the others."""

import asyncio
import hashlib
import json
import random
import shutil
import time
from collections import Counter
from contextlib import AsyncExitStack

import httpx
import pytest

from edge.main import main
from edge.money.periods import day_of
from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.redis_servers import PATIENT, Front, front, json_reply, redis_server
from tests.kit import release
from tests.kit.backends import backend
from tests.kit.eventually import soon
from tests.kit.ports import free_port
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

PEOPLE = ("alice", "bob")
MODELS = ("m", "n")
KEYS = [{"tenant": name, "sha256": hashlib.sha256(name.encode()).hexdigest()} for name in PEOPLE]


class Team(AsyncExitStack):
    """Gateways on one store, and a vendor that keeps its bill by person and model."""

    def __init__(self, folder, capfd):
        super().__init__()
        self.folder = folder
        self.capfd = capfd
        self.chance = random.Random(0)
        self.store = self.enter_context(redis_server(folder))
        self.usd_per_token = dict.fromkeys(MODELS, 1)
        self.cap = None
        self.sent_as = {}
        self.tokens = Counter()
        self.bill = Counter()
        self.gateways = {}
        self.stacks = {}
        self.may_answer = asyncio.Semaphore(10**6)

    async def answer(self, request, wire):
        await self.may_answer.acquire()
        body = json.loads(request.body)
        count = self.chance.randrange(1, 9)
        self.tokens[body["for"], body["model"]] += count
        self.bill[body["for"], body["model"]] += count * self.usd_per_token[body["model"]]
        await wire.send(json_reply({"usage": {"prompt_tokens": 3, "completion_tokens": count}}))

    def config(self, **settings):
        config = {"listen": "127.0.0.1:0", "keys_file": "keys.json", "usd_per_month": 10**6, "models": []}
        config["store"] = {"url": self.store.url, **PATIENT}
        for model, usd in self.usd_per_token.items():
            spending = {"input_price": 0, "output_price": usd * 10**6}
            if self.cap:
                spending["account"] = "vendor"
                config["accounts"] = {"vendor": {"usd_per_month": self.cap}}
            server = {"url": f"http://127.0.0.1:{self.api.port}", "spending": spending}
            if model in self.sent_as:
                server["model"] = self.sent_as[model]
            config["models"].append({"name": model, "servers": [server]})
        return json.dumps(config | settings)

    async def start(self, name, source=None):
        folder = self.folder / name
        folder.mkdir(exist_ok=True)
        (folder / "keys.json").write_text(json.dumps({"keys": KEYS}))
        stack = await self.enter_async_context(AsyncExitStack())
        self.stacks[name] = stack
        if source is None:
            self.gateways[name] = await stack.enter_async_context(front(folder, self.config()))
            return
        listen, admin = f"127.0.0.1:{free_port()}", free_port()
        file = write(folder, self.config(listen=listen, admin={"address": f"127.0.0.1:{admin}"}))
        stack.enter_context(gateway_process(file, admin, source))
        client = httpx.AsyncClient(base_url=f"http://{listen}", timeout=60)
        self.gateways[name] = Front(None, await stack.enter_async_context(client))

    async def stop(self, name):
        del self.gateways[name]
        await self.stacks[name].aclose()

    async def reload(self):
        for name, gateway in self.gateways.items():
            write(self.folder / name, self.config())
            await gateway.edge.reloader.reload()

    async def buy(self, name, person, model, max_tokens=10):
        reply = await self.gateways[name].ask(person, model=model, max_tokens=max_tokens, **{"for": person})
        assert reply.status_code == 200

    async def command(self, name, *words, code=0):
        self.capfd.readouterr()
        ended = await asyncio.to_thread(main, [*words, "-c", str(self.folder / name / "praxis.yaml")])
        out, err = self.capfd.readouterr()
        assert ended == code, err
        return err if code else out

    async def reprice(self, name, model, *words, code=0):
        return await self.command(name, "reprice", day_of(time.time()), model, *words, code=code)

    def rebill(self, model, factor):
        """Change the vendor's bill for *model*, and return the flag that states it."""
        for person in PEOPLE:
            self.bill[person, model] *= factor
        return f"--usd={sum(self.bill[person, model] for person in PEOPLE)}"

    async def spend(self, gateway):
        spent = {}
        for person in PEOPLE:
            reply = await gateway.client.get("/v1/spend", headers={"x-api-key": person})
            spent[person] = reply.json()["month"]["usd"]
        return spent

    async def check(self):
        people = {person: sum(self.bill[person, model] for model in MODELS) for person in PEOPLE}
        models = {model: sum(self.bill[person, model] for person in PEOPLE) for model in MODELS}
        for gateway in self.gateways.values():  # each has published its news once it has answered twice
            await self.spend(gateway)
        for name, gateway in self.gateways.items():
            assert await self.spend(gateway) == pytest.approx(people)
            bill = json.loads(await self.command(name, "usage", "--json"))["bill"]
            assert {row["tenant"]: row["usd"] for row in bill["tenants"]} == pytest.approx(people)
            assert {row["model"]: row["usd"] for row in bill["upstreams"]} == pytest.approx(models)
            if self.cap and gateway.edge:
                account = gateway.edge.process.metrics.account_spending()
                assert account["vendor", "month"] == pytest.approx(self.bill.total())

    def any_gateway(self):
        return self.chance.choice(list(self.gateways))

    async def serve(self, name=None):
        for person in PEOPLE:
            for model in MODELS:
                await self.buy(name or self.any_gateway(), person, model)

    async def copy_a_folder(self):
        original, copy = self.any_gateway(), str(len(self.stacks))
        await self.stop(original)
        shutil.copytree(self.folder / original, self.folder / copy)
        await self.start(original)
        await self.start(copy)

    async def replace_a_gateway(self):
        await self.stop(self.any_gateway())
        await self.start(str(len(self.stacks)))

    async def add_an_account(self):
        self.cap = 10**6
        await self.reload()

    async def correct_to_the_total(self):
        model = self.chance.choice(MODELS)
        total = self.rebill(model, self.chance.choice((0.25, 1.5)))
        for _ in range(2):
            await self.reprice(self.any_gateway(), model, total)
            await self.check()

    async def correct_a_price(self):
        model = self.chance.choice(MODELS)
        self.usd_per_token[model] = self.chance.choice((0.125, 0.5, 0.75))
        for person in PEOPLE:
            self.bill[person, model] = self.tokens[person, model] * self.usd_per_token[model]
        await self.reload()
        for _ in range(2):
            await self.reprice(self.any_gateway(), model)
            await self.check()

    async def empty_the_store(self):
        self.store.call("FLUSHALL")


@pytest.fixture
async def team(tmp_path, capfd):
    async with Team(tmp_path, capfd) as made:
        made.api = await made.enter_async_context(backend(made.answer))
        yield made


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in some_of(range(1, 10)))]
)
async def test_every_gateway_has_the_vendors_bill(team, seed):
    team.chance.seed(seed)
    steps = [team.copy_a_folder, team.replace_a_gateway, team.add_an_account, team.empty_the_store]
    steps += [team.correct_to_the_total, team.correct_a_price]
    steps += team.chance.choices(steps, k=3)
    team.chance.shuffle(steps)
    await team.start("a")
    await team.start("b")
    for step in steps:
        await team.serve()
        await team.check()
        await step()
        await team.check()
    files = map(str, team.folder.glob("*/praxis.usage.db"))
    rows = json.loads(await team.command("a", "usage", "--json", "--usage-file", *files))["usage"]
    assert {(row["tenant"], row["model"]): row["usd"] for row in rows} == pytest.approx(team.bill)


async def test_a_released_gateway_shares_the_store_and_its_days_can_be_corrected(team):
    await team.start("old", release.source("0.7.0"))
    await team.start("new")
    await team.serve("new")
    for person in PEOPLE:
        await team.buy("old", person, "m")
    await team.check()
    await team.reprice("new", "m", team.rebill("m", 2))
    await team.buy("old", "alice", "n")
    await team.check()
    total = team.rebill("n", 0.5)
    assert "it is unknown who spent" in await team.reprice("new", "n", total, code=1)
    await team.stop("old")
    await team.start("old")
    await team.spend(team.gateways["old"])
    for name in ("new", "old"):
        await team.reprice(name, "n", total)
        await team.check()


async def test_a_price_that_was_zero_is_corrected_for_all(team):
    team.usd_per_token = dict.fromkeys(MODELS, 0)
    for name in "ab":
        await team.start(name)
        await team.serve(name)
    await team.stop("b")
    await team.spend(team.gateways["a"])
    team.bill = team.tokens.copy()
    for model in MODELS:
        team.usd_per_token[model] = 1
        await team.reload()
        await team.reprice("a", model)
    await team.check()


async def test_a_gateway_that_joins_after_a_change_of_model_keeps_the_earlier_charges(team):
    await team.start("a")
    await team.serve("a")
    await team.check()
    await team.stop("a")
    team.sent_as["m"], team.usd_per_token["m"] = "cheaper", 0.5
    await team.start("b")
    await team.check()
    assert "`model` has changed" in await team.reprice("b", "m")
    await team.check()


async def test_without_the_store_the_bill_says_so_and_nothing_is_corrected(team):
    for name in "ab":
        await team.start(name)
        await team.serve(name)
    await team.check()
    team.store.kill()
    assert "the store cannot be used" in await team.reprice("a", "m", "--usd=1", code=1)
    printed = await team.command("a", "usage", "--daily")
    assert "as of this file's last exchange" in printed
    assert float(printed.split()[-1]) == team.bill.total()


async def test_requests_that_wait_for_a_cap_take_turns_across_gateways(team):
    def places():
        return sum(team.store.call("HLEN", key) for key in team.store.call("KEYS", "*:queued"))

    team.cap = 1000
    team.may_answer = asyncio.Semaphore(0)
    await team.start("busy")
    await team.start("quiet")
    async with asyncio.TaskGroup() as group:
        group.create_task(team.buy("busy", "alice", "m", max_tokens=1000))
        await soon(lambda: team.api.received, "a request has reserved the whole cap")
        group.create_task(team.buy("quiet", "bob", "m"))
        await soon(lambda: places() == 1, "a small request waits")
        for _ in range(3):
            group.create_task(team.buy("busy", "alice", "m", max_tokens=1000))
        await soon(lambda: places() == 2, "later ones wait too")
        for _ in range(5):
            team.may_answer.release()
    assert json.loads(team.api.received[1].body)["for"] == "bob"
