"""Random histories of gateways that share limits, and the six promises that must hold in each.

1. Once a file's limit could have reached a gateway, and while the file keeps it, the tenant is limited there.
2. After the printed commands, every gateway applies the rule of precedence to the current files.
3. A limit that no current file states is gone, or a printed command removes it.
4. If one file states a setting, one edit changes it everywhere, or a command is printed.
5. Stopping a gateway, or emptying the store, changes no other's limits.
6. Syncing settles.

A world runs the gateways. A file is `{SETTING: {"default": VALUE, TENANT: VALUE}}`, where None is unlimited.
"""

import itertools
import random
import re
from dataclasses import dataclass

TENANTS = ("anna", "bob", "unlisted")
VALUES = {"usd_per_month": (1, 20, 900, None), "regions": (("eu",), ("us",), ("eu", "us"))}
QUESTIONS = list(itertools.product(VALUES, TENANTS))
_MAX_ROUNDS = 8


def given(file, setting, tenant):
    entries = file.get(setting, {})
    return entries.get(tenant, entries.get("default"))


def expected(own, peers, setting, tenant):
    """The rule of precedence, as the guide states it."""
    entries = own.get(setting, {})
    if tenant in entries:
        return entries[tenant]
    if entries.get("default") is None:
        values = [given(peer, setting, tenant) for peer in peers]
    else:
        values = [entries["default"], *(peer.get(setting, {}).get(tenant) for peer in peers)]
    values = [value for value in values if value is not None]
    if not values or setting == "usd_per_month":
        return min(values, default=None)
    return tuple(sorted(set.intersection(*map(set, values))))


@dataclass(frozen=True, eq=False)
class Promise:
    """A file's limit on one tenant, for as long as the file keeps it without a break."""

    gateway: str
    setting: str
    tenant: str


class History:
    def __init__(self, world, seed):
        self.world = world
        self.random = random.Random(seed)
        self.names = (f"g{number}" for number in itertools.count())
        self.files = {}
        self.running = set()
        self.backups = {}
        self.store_backup = None
        self.is_store_up = True
        self.promises = set()
        self.reached = {}  # the promises that could have reached each gateway
        self.in_store = set()
        self.unsure = set()  # gateways whose ID another disk may also have, until the next settling

    async def run(self, steps):
        events = [
            self.join,
            self.copy,
            self.edit,
            self.edit,
            self.delete,
            self.stop,
            self.start,
            self.back_up,
        ]
        events += [self.restore, self.new_volume, self.depart, self.fail_store, self.empty_store, self.wait]
        events += [self.restore_store, self.clone, *[self.sync] * 8]
        await self.join(None)
        for _ in range(steps):
            await self.random.choice(events)(self.random.choice(sorted(self.files)))
        await self.check_settled()
        await self.check_stability()
        await self.check_one_edit()

    def random_file(self):
        file = {}
        for setting, values in VALUES.items():
            names = [name for name in ("default", *TENANTS[:2]) if self.random.random() < 0.3]
            file[setting] = {name: self.random.choice(values) for name in names}
        return file

    def state(self, name, file):
        self.files[name] = file
        own = {each for each in self.promises if each.gateway == name}
        self.promises -= {each for each in own if given(file, each.setting, each.tenant) is None}
        kept = {(each.setting, each.tenant) for each in own & self.promises}
        for question in QUESTIONS:
            if given(file, *question) is not None and question not in kept and name not in self.unsure:
                self.promises.add(Promise(name, *question))

    def break_promises(self, name):
        self.promises = {each for each in self.promises if each.gateway != name}

    async def add(self, file, reached=()):
        name = next(self.names)
        self.state(name, file)
        self.reached[name] = set(reached)
        return name

    async def join(self, _):
        name = await self.add(self.random.choice([{}, self.random_file()]))
        await self.world.create(name, self.files[name])
        await self.start(name)

    async def copy(self, original):
        name = await self.add(self.files[original], self.reached[original])
        await self.world.copy(original, name, keeps_id=False)
        await self.start(name)

    async def clone(self, original):
        if self.world.can_clone:
            name = await self.add(self.files[original], self.reached[original])
            self.unsure |= {original, name}
            self.break_promises(original)
            self.break_promises(name)
            await self.world.copy(original, name, keeps_id=True)
            await self.start(name)

    async def edit(self, name, file=None):
        self.state(name, self.random_file() if file is None else file)
        await self.world.write(name, self.files[name])

    async def delete(self, name):
        await self.edit(name, self.files[name] | {self.random.choice(list(VALUES)): {}})

    async def stop(self, name):
        if name in self.running:
            self.running.remove(name)
            await self.world.stop(name)

    async def start(self, name):
        if name not in self.running:
            self.running.add(name)
            await self.world.start(name)
            await self.sync(name)

    async def back_up(self, name):
        self.backups[name] = (self.files[name], set(self.reached[name]), await self.world.back_up(name))

    async def restore(self, name):
        if name in self.backups:
            await self.stop(name)
            file, reached, backup = self.backups[name]
            self.unsure.add(name)
            self.break_promises(name)
            self.state(name, file)
            self.reached[name] = set(reached)
            await self.world.restore(name, backup)
            await self.start(name)

    async def new_volume(self, name):
        await self.stop(name)
        self.backups.pop(name, None)
        self.reached[name] = set()
        self.break_promises(name)
        self.state(name, self.files[name])
        await self.world.create(name, self.files[name])
        await self.start(name)

    async def depart(self, name):
        if len(self.files) > 1:
            await self.stop(name)
            self.break_promises(name)
            del self.files[name]

    async def fail_store(self, _):
        self.is_store_up = not self.is_store_up
        await self.world.set_store(is_up=self.is_store_up)

    async def empty_store(self, _):
        self.store_backup = (await self.world.replace_store(None), self.in_store)
        self.in_store = set()

    async def restore_store(self, _):
        if self.store_backup is not None:
            await self.world.replace_store(self.store_backup[0])
            self.in_store = set(self.store_backup[1])

    async def wait(self, _):
        await self.world.pass_three_minutes()

    async def sync(self, name):
        if name not in self.running:
            return
        await self.world.sync(name)
        if self.is_store_up:
            self.reached[name] |= self.in_store | {each for each in self.promises if each.gateway == name}
            self.in_store |= self.reached[name]
        for promise in self.reached[name] & self.promises:
            if promise.tenant not in self.files[name].get(promise.setting, {}):  # its own entry wins
                assert self.world.limits(name)[promise.setting, promise.tenant] is not None, (
                    1,
                    name,
                    promise,
                )

    def all_limits(self):
        return {name: self.world.limits(name) for name in self.running}

    async def settle(self):
        for _ in range(_MAX_ROUNDS):
            before = self.world.stored_state()
            for name in self.random.sample(sorted(self.running), len(self.running)):
                await self.sync(name)
            if self.world.stored_state() == before:
                return
        raise AssertionError((6, "syncing does not settle"))

    async def settle_for_three_minutes(self):
        await self.settle()
        await self.world.pass_three_minutes()
        await self.settle()

    async def check_settled(self):
        if not self.is_store_up:
            await self.fail_store(None)
        for name in self.random.sample(sorted(self.files), len(self.files)):
            await self.start(name)
        await self.settle_for_three_minutes()
        name = self.random.choice(sorted(self.running))
        for gateway in re.findall(r"`praxis-edge forget (\w+)`", " ".join(self.world.problems(name))):
            await self.world.forget(name, gateway)
        await self.settle()
        for name, file in self.files.items():
            peers = [other for each, other in self.files.items() if each != name]
            wanted = {question: expected(file, peers, *question) for question in QUESTIONS}
            assert self.world.limits(name) == wanted, (2, 3, 4, name, self.files)
            assert not self.world.problems(name), (3, name)

    async def check_stability(self):
        before = self.all_limits()
        await self.empty_store(None)
        name = self.random.choice(sorted(self.running))
        await self.stop(name)
        del before[name]
        await self.settle_for_three_minutes()
        assert self.all_limits() == before, (5, name)

    async def check_one_edit(self):
        author, *others = self.random.sample(sorted(self.files), len(self.files))
        for name in others:
            await self.edit(name, self.files[name] | {"usd_per_month": {}})
        await self.edit(author, self.files[author] | {"usd_per_month": {"default": 5000}})
        await self.check_settled()
        assert {limits["usd_per_month", "anna"] for limits in self.all_limits().values()} == {5000}, (
            4,
            author,
        )
