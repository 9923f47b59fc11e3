"""The promises of shared limits, in random histories: against the code that decides, and on real gateways."""

import asyncio
import itertools
import json
import shutil
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace

import pytest

from edge.config.limits import Limits, Setting
from edge.filters.grid_route.filter import GridRoute
from edge.filters.usage.filter import Usage
from edge.limits import documents
from edge.limits.documents import Known
from edge.limits.standing import find_standing
from edge.main import main
from tests.edge.kit.in_process_gateway import edge, write
from tests.edge.kit.redis_servers import PATIENT, redis_server
from tests.edge.limits.histories import QUESTIONS, History
from tests.kit.repeats import some_of


@dataclass
class Disk:
    file: dict
    first_id: str
    known: Known = field(default_factory=Known)


class ModelWorld:
    """Dictionaries stand in for the disks and the store."""

    can_clone = True

    def __init__(self):
        self.disks = {}
        self.ids = map(str, itertools.count())
        self.stored = Known()
        self.heard_at = {}
        self.now = 0
        self.is_up = True

    def standing(self, name):
        disk, settings = self.disks[name], {}
        for setting, entries in disk.file.items():
            tenants = dict(entries)
            settings[setting] = Setting(tenants.pop("default", None), tenants)
        return find_standing({"main": Limits(settings)}, (), disk.known, disk.first_id)

    async def create(self, name, file):
        self.disks[name] = Disk(file, next(self.ids))

    async def copy(self, original, name, *, keeps_id):
        disk = self.disks[original]
        self.disks[name] = replace(disk, first_id=disk.first_id if keeps_id else next(self.ids))

    async def write(self, name, file):
        self.disks[name].file = file

    async def back_up(self, name):
        return replace(self.disks[name])

    async def restore(self, name, backup):
        self.disks[name] = replace(backup)

    async def start(self, name):
        """A gateway has no state besides its disk."""

    stop = start

    async def set_store(self, *, is_up):
        self.is_up = is_up

    async def replace_store(self, content):
        before = self.stored, dict(self.heard_at)
        self.stored, self.heard_at = (content[0], dict(content[1])) if content else (Known(), {})
        return before

    async def pass_three_minutes(self):
        self.now += documents.SILENT_AFTER_S

    async def sync(self, name):
        if self.is_up:
            disk = self.disks[name]
            known = documents.receive(disk.known, self.stored.documents.values())
            known = documents.publish(known, disk.first_id, name, self.standing(name).published)
            self.stored = documents.receive(self.stored, known.documents.values())
            self.heard_at[known.current_id(disk.first_id)] = self.now
            ages = {each: self.now - self.heard_at.setdefault(each, self.now) for each in known.documents}
            disk.known = documents.note_silence(known, ages)

    async def forget(self, _, gateway):
        self.stored = documents.receive(self.stored, [documents.forgotten(self.stored.documents[gateway])])

    def limits(self, name):
        standing = self.standing(name)
        inherited = standing.listeners["main"]
        return {
            (each, who): inherited.narrow(each, standing.own.get(each)).of(who) for each, who in QUESTIONS
        }

    def problems(self, name):
        return self.standing(name).abandoned

    def stored_state(self):
        return self.stored, [disk.known for disk in self.disks.values()]


class RealWorld(AsyncExitStack):
    """Gateways with folders of their own, and Redis."""

    can_clone = False  # a copied file never has the original's inode

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.store = self.enter_context(redis_server(folder))
        self.store.call("ACL", "SETUSER", "edge", "on", ">word", "~*", "+@all")
        (folder / "secret").write_text("s" * 32)
        (folder / "password").write_text("word")
        self.gateways, self.stacks = {}, {}
        self.push_async_callback(self._stop_all)

    async def _stop_all(self):
        for name in list(self.gateways):
            await self.stop(name)

    async def create(self, name, file):
        shutil.rmtree(self.folder / name, ignore_errors=True)
        await self.write(name, file)

    async def copy(self, original, name, *, keeps_id):
        assert not keeps_id
        shutil.copytree(
            self.folder / original, self.folder / name, ignore=shutil.ignore_patterns("usage*", ".*")
        )

    async def write(self, name, file):
        regions = dict(file.get("regions", {}))
        route = {
            "filter": "grid_route",
            "local_site": "here",
            "default_regions": regions.pop("default", None),
        }
        route |= {"tenant_regions": regions, "candidates": [{"name": "m", "site": "here", "cluster": "own"}]}
        price = {"cluster": "own", "model": "m", "spending": {"input_price": 1, "output_price": 1}}
        budgets = {"default": None} | file.get("usd_per_month", {})
        filters = [
            {"filter": "api_key_auth", "file": "keys.json"},
            {"filter": "json_body_field", "field": "model", "header": "X-Model"},
            route,
            {"filter": "usage", "file": "usage.db", "upstreams": [price], "usd_per_month": budgets},
            {"filter": "load_balancer"},
        ]
        store = {"url": self.store.url.replace("//", "//edge@"), **PATIENT, "sync_interval_ms": 1000}
        store |= {
            "password_file": str(self.folder / "password"),
            "keys_secret_file": str(self.folder / "secret"),
        }
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [{"name": "own", "endpoints": ["127.0.0.1:1"]}],
            "store": store,
        }
        write(self.folder / name, json.dumps(config))

    async def back_up(self, name):
        files = [self.folder / name / each for each in ("praxis.yaml", "keys.json.limits")]
        return {file: file.read_bytes() if file.exists() else None for file in files}

    async def restore(self, _, backup):
        for file, content in backup.items():
            file.unlink(missing_ok=True)
            if content is not None:
                file.write_bytes(content)

    async def start(self, name):
        self.stacks[name] = AsyncExitStack()
        self.gateways[name] = await self.stacks[name].enter_async_context(edge(self.folder / name, None))

    async def stop(self, name):
        del self.gateways[name]
        await self.stacks.pop(name).aclose()

    async def set_store(self, *, is_up):
        self.store.call("ACL", "SETUSER", "edge", "+eval" if is_up else "-eval")

    async def replace_store(self, content):
        before = {key: self.store.call("DUMP", key) for key in ("praxis:keys", "praxis:gateways")}
        self.store.call("DEL", *before)
        for key, dump in (content or {}).items():
            if dump is not None:
                self.store.call("RESTORE", key, 0, dump, "REPLACE")
        return before

    async def pass_three_minutes(self):
        for gateway in self.store.call("HKEYS", "praxis:gateways"):
            self.store.call("HINCRBY", "praxis:gateways", gateway, -documents.SILENT_AFTER_S)

    async def sync(self, name):
        gateway = self.gateways[name]
        await gateway.reloader.reload()
        await gateway.server._key_sync.prepare(gateway.server.config, None)
        await gateway.reloader.reload()
        assert not gateway.reloader.is_rejected()

    async def forget(self, name, gateway):
        assert await asyncio.to_thread(main, ["forget", gateway, "-c", str(self.gateways[name].file)]) == 0

    def limits(self, name):
        config = self.gateways[name].server.config
        (usage,), (route,) = config.filters(Usage), config.filters(GridRoute)
        found = {}
        for _, tenant in QUESTIONS:
            allowed = route.restrictions and route.restrictions.tenants.get(
                tenant, route.restrictions.default
            )
            regions = allowed.regions if allowed else None
            found["regions", tenant] = None if regions is None else tuple(sorted(regions))
            (tariff,) = usage.book.all_tariffs()
            found["usd_per_month", tenant] = tariff.budgets.of(tenant).usd_per_month
        return found

    def problems(self, name):
        return self.gateways[name].server.config.sharing_problems

    def stored_state(self):
        known = [gateway.server.config.limits.known for gateway in self.gateways.values()]
        return sorted(self.store.call("HKEYS", "praxis:keys")), known


@pytest.mark.parametrize(
    "seeds", [range(5), pytest.param(some_of(range(1000)), marks=pytest.mark.long)], ids=str
)
async def test_the_rules_keep_their_promises(seeds):
    for seed in seeds:
        try:
            await History(ModelWorld(), seed).run(steps=40)
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in some_of(range(1, 20)))]
)
async def test_real_gateways_keep_the_promises(tmp_path, monkeypatch, seed):
    monkeypatch.setattr("edge.server.key_sync._POLL_S", 3600)  # the history decides who syncs when
    async with RealWorld(tmp_path) as world:
        await History(world, seed).run(steps=30)
