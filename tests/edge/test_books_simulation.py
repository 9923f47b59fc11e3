"""Through hang-ups, timeouts, kills and restarts, the books stay near the bill and the cap holds."""

# ruff: noqa: TID251 - a request ends with its gateway
import asyncio
import json
import random
import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass

import pytest

from edge.money.storage.usage_file import read_totals
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_servers import STREAM_HEAD, chunk, now
from tests.edge.kit.short_form_gateway import in_virtual_time
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend

pytestmark = pytest.mark.slow

URLS = {"stops": "https://api.openai.com/v1", "bills-whole": "https://api.groq.com/openai/v1"}
USD_PER_TOKEN = 0.001
LONGEST = 600
CAP = 12
TIMEOUT_S = 30
STEP_TOKENS = 20


@dataclass
class Line:
    """One request on a vendor's bill."""

    tokens: int = 0
    is_running: bool = True
    was_cut_off: bool = False


class Vendor:
    """Writes 40 visible tokens a second. Now and then it hangs, and bills nothing."""

    def __init__(self, chance, *, bills_whole):
        self.bill = []
        self._chance = chance
        self._bills_whole = bills_whole

    def usd(self, *, with_cut_off):
        return USD_PER_TOKEN * sum(line.tokens for line in self.bill if with_cut_off or not line.was_cut_off)

    async def answer(self, request, wire):
        if self._chance.random() < 0.05:
            await wire.until_closed()
            return
        tokens = self._chance.randrange(100, LONGEST + 1, STEP_TOKENS)
        report = {"choices": [], "usage": {"prompt_tokens": 1, "completion_tokens": tokens}}
        streams = json.loads(request.body)["stream"]
        line = Line(tokens if self._bills_whole or not streams else 0)
        self.bill.append(line)
        try:
            if not streams:
                await asyncio.sleep(tokens / 40)
                await wire.send(
                    response(200, b"content-type: application/json", body=json.dumps(report).encode())
                )
                return
            await wire.send(STREAM_HEAD)
            for done in range(STEP_TOKENS, tokens + 1, STEP_TOKENS):
                if wire.reader.at_eof() or wire.reader.exception():
                    return
                line.tokens = max(line.tokens, done)
                await wire.send(chunk({"choices": [{"delta": {"content": " the" * STEP_TOKENS}}]}))
                await asyncio.sleep(STEP_TOKENS / 40)
            await wire.send(chunk(report) + b"0\r\n\r\n")
        finally:
            line.is_running = False


def configuration(ports):
    spending = {"input_price": 0, "output_price": USD_PER_TOKEN * 1e6, "usd_per_month": CAP}
    upstreams = [{"cluster": name, "model": name, "url": URLS[name], "spending": spending} for name in ports]
    candidates = [{"name": name, "site": "s", "cluster": name, "external": True} for name in ports]
    filters = [
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        {"filter": "grid_route", "local_site": "s", "candidates": candidates},
        {"filter": "usage", "file": "usage.db", "upstreams": upstreams, "wait_secs": 5},
        {"filter": "load_balancer"},
    ]
    timeouts = dict.fromkeys(("first_byte_timeout_ms", "read_timeout_ms"), TIMEOUT_S * 1000)
    return json.dumps({
        "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
        "filter_chains": [{"name": "main", "filters": filters}],
        "clusters": [{"name": name, "endpoints": [f"127.0.0.1:{port}"], **timeouts} for name, port in ports.items()],
    })  # fmt: skip


async def ask(port, model, streams, patience_s):
    body = json.dumps({"model": model, "stream": streams, "max_tokens": LONGEST}).encode()
    with suppress(OSError):
        async with raw_http.client(port) as client:
            await client.send(raw_http.post(body, b"/v1/chat/completions"))
            await asyncio.sleep(patience_s)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2, 3, 8))])
@in_virtual_time
async def test_the_books_follow_the_bill_and_the_cap_holds(tmp_path, seed):
    chance = random.Random(seed)
    vendors = {name: Vendor(random.Random(seed), bills_whole=name == "bills-whole") for name in URLS}
    async with backend(vendors["stops"].answer) as one, backend(vendors["bills-whole"].answer) as other:
        config = configuration(dict(zip(URLS, (one.port, other.port), strict=True)))
        folder = tmp_path / "0"
        for run, is_killed in enumerate((True, False, True, False, False), 1):
            async with edge(folder, config, now=now) as gateway:
                clients = []
                for _ in range(30):
                    patience_s = chance.choice((chance.uniform(1, 8), TIMEOUT_S + 5))
                    request = ask(
                        gateway.port(), chance.choice(sorted(URLS)), chance.random() < 0.7, patience_s
                    )
                    clients.append(asyncio.create_task(request))
                    await asyncio.sleep(chance.uniform(0, 4))
                if is_killed:  # the next gateway gets what was on the disk at this instant
                    for vendor in vendors.values():
                        for line in vendor.bill:
                            line.was_cut_off |= line.is_running
                else:
                    await gateway.server.stop(2 * TIMEOUT_S)
                copy_books(folder, tmp_path / str(run))
            await asyncio.gather(*clients)
            folder = tmp_path / str(run)
    books = {key.model: round(row.usd, 6) for key, row in read_totals(folder / "usage.db").items()}
    for name, vendor in vendors.items():
        assert 0.9 * vendor.usd(with_cut_off=False) <= books[name] <= 1.1 * vendor.usd(with_cut_off=True), (
            name
        )
        assert vendor.usd(with_cut_off=False) <= CAP + LONGEST * USD_PER_TOKEN, name
        assert CAP <= books[name] <= CAP + LONGEST * USD_PER_TOKEN, name


def copy_books(folder, target):
    target.mkdir()
    with (
        closing(sqlite3.connect(folder / "usage.db")) as source,
        closing(sqlite3.connect(target / "usage.db")) as copy,
    ):
        source.backup(copy)
