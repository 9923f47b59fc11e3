"""CPU per lone paid request: beside 0.7.0, and with a full month in the usage file.

Each gateway is a real process with a budget and an account's cap on four models. The gateways of a set-up take
turns, and a result is the median of the rounds' ratios. 0.7.0 runs interpreted, so run this interpreted too.
`EDGE_BENCH_SETUPS` selects set-ups, such as `alone,store`.
"""

import asyncio
import json
import os
import sqlite3
import tempfile
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import aiohttp
import psutil

from edge.keys.key_store import create_key
from edge.version import BUILD
from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.redis_servers import USES_100, chat, redis_server
from tests.kit import release
from tests.kit.backends import backend
from tests.kit.ports import free_port

SETUPS = os.environ.get("EDGE_BENCH_SETUPS", "alone,workers,store").split(",")
MODELS = "abcd"
ROUNDS = 5
REQUESTS = 40
PAUSE_S = 0.03  # so that no request shares a transaction with the next
IDLE_S = 20


@dataclass
class Gateway:
    process: psutil.Process
    url: str
    key: str

    def cpu_s(self) -> float:
        return sum(sum(each.cpu_times()[:2]) for each in (self.process, *self.process.children()))

    async def cpu_ms_per_request(self, client: aiohttp.ClientSession, count: int) -> float:
        before_s = self.cpu_s()
        for number in range(count):
            body = chat() | {"model": MODELS[number % len(MODELS)]}
            async with client.post(self.url, json=body, headers={"x-api-key": self.key}) as reply:
                text = await reply.read()
                assert reply.status == 200, text
            await asyncio.sleep(PAUSE_S)
        return 1000 * (self.cpu_s() - before_s) / count

    async def until_idle(self) -> None:
        before_s = 0.0
        while self.cpu_s() - before_s > 0.1:
            before_s = self.cpu_s()
            await asyncio.sleep(2)


def start(stack: ExitStack, folder: Path, api_port: int, settings: dict, source: Path | None) -> Gateway:
    folder.mkdir(exist_ok=True)
    key = create_key(folder / "keys.json", "person-0")
    port = free_port()
    admin_port = free_port()
    spending = {"input_price": 1, "output_price": 1, "account": "vendor"}
    server = {"url": f"http://127.0.0.1:{api_port}", "spending": spending}
    config = {
        "listen": f"127.0.0.1:{port}",
        "admin": {"address": f"127.0.0.1:{admin_port}"},
        "keys_file": "keys.json",
        "usd_per_month": 10**4,
        "accounts": {"vendor": {"usd_per_month": 10**6}},
        "models": [{"name": name, "servers": [server]} for name in MODELS],
    }
    running = stack.enter_context(
        gateway_process(write(folder, json.dumps(config | settings)), admin_port, source)
    )
    return Gateway(psutil.Process(running.process.pid), f"http://127.0.0.1:{port}/v1/chat/completions", key)


def fill(file: Path, people: int) -> None:
    """Give everybody the file's rows on each day of the month."""
    days = [time.strftime(f"%Y-%m-{day:02}", time.gmtime()) for day in range(1, 29)]
    with closing(sqlite3.connect(file)) as books, books:
        books.execute("CREATE TEMP TABLE everybody (d, t)")
        for day in days:
            books.executemany(
                "INSERT INTO everybody VALUES (?, ?)", [(day, f"person-{n}") for n in range(people)]
            )
        for table in ("usage", "charges"):
            rest = ", ".join(row[1] for row in books.execute(f"PRAGMA table_info({table})").fetchall()[2:])
            books.execute(f"INSERT OR IGNORE INTO {table} SELECT d, t, {rest} FROM everybody, {table}")
        books.execute("DELETE FROM spending")
        books.execute(
            "INSERT INTO spending SELECT day, model, billed_as, sum(usd) FROM charges GROUP BY 1, 2, 3"
        )


async def compare(root: Path, stack: ExitStack, setup: str) -> None:
    store = stack.enter_context(redis_server(root)) if setup == "store" else None
    connector = aiohttp.TCPConnector(force_close=setup == "workers")  # so that both workers serve
    async with backend(USES_100) as api, aiohttp.ClientSession(connector=connector) as client:
        gateways = {}
        for name, people in (("released", 0), ("empty", 0), ("300", 300), ("3000", 3000)):
            settings = {"runtime": {"threads": 2}} if setup == "workers" else {}
            if store is not None:
                settings["store"] = {"url": store.url, "key_prefix": f"bench-{name}", "down_after_ms": 10_000}
            if people:
                with ExitStack() as first_day:
                    await start(first_day, root / name, api.port, {}, None).cpu_ms_per_request(
                        client, len(MODELS)
                    )
                fill(root / name / "praxis.usage.db", people)
            source = release.source("0.7.0") if name == "released" else None
            gateways[name] = start(stack, root / name, api.port, settings, source)
            await gateways[name].until_idle()
            print(f"{setup}, {name}: {gateways[name].cpu_s():.1f} s of CPU to start", flush=True)
            await gateways[name].cpu_ms_per_request(client, len(MODELS))
        rounds = []
        for _ in range(ROUNDS):
            rounds.append(
                {name: await each.cpu_ms_per_request(client, REQUESTS) for name, each in gateways.items()}
            )
        for name, base, goal in (("empty", "released", 0.5), ("300", "empty", 1.5), ("3000", "empty", 2)):
            ratio = median(each[name] / each[base] for each in rounds)
            cpu_ms = median(each[name] for each in rounds)
            print(f"{setup}, {name}: {cpu_ms:.1f} ms, {ratio:.2f}x {base} (goal: at most {goal}x)")
        before_s = gateways["300"].cpu_s()
        await asyncio.sleep(IDLE_S)
        idle = (gateways["300"].cpu_s() - before_s) / IDLE_S
        print(f"{setup}, 300, idle: {idle:.1%} of a core (goal: under 2%)", flush=True)


def main() -> None:
    print(f"{BUILD} build")
    for setup in SETUPS:
        with tempfile.TemporaryDirectory() as root, ExitStack() as stack:
            asyncio.run(compare(Path(root), stack, setup))
