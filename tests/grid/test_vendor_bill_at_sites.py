"""The short form, a machine's generated file and the chart book one vendor's bill alike, for each person."""

import json
import random
from collections import Counter

import httpx
import pytest
import yaml

from edge.cli.arguments import build_parser
from edge.cli.reprice_command import reprice_day
from edge.keys.key_store import create_key
from edge.money.storage.usage_file import read_totals
from tests.edge.kit.in_process_gateway import edge, write
from tests.edge.kit.vendor import PRICES, Vendor
from tests.grid.kit.chart_sites import admin, render
from tests.kit.backends import backend
from tests.kit.overlays import candidate, current, put

pytestmark = pytest.mark.slow

BUDGET = {"usd_per_month": 0.5}
LIMITS = {"chat/completions": "max_tokens", "messages": "max_tokens", "responses": "max_output_tokens"}


def short_form(_, port, prices):
    models = [{"name": "m", "servers": [{"url": f"http://127.0.0.1:{port}", "spending": prices}]}]
    return {"listen": "127.0.0.1:0", "keys_file": "keys.json", "models": models, **BUDGET}


def machine(folder, port, prices):
    if not (folder / "sites").exists():
        admin(folder / "sites", "init east --host 127.0.0.1")
    return on_loopback(
        folder, port, (folder / "sites/east/edge.yaml").read_text(), paid={"m": prices}, **BUDGET
    )


def chart(folder, port, prices):
    if not (folder / "sites").exists():
        admin(folder / "sites", "init east")
    values = {
        "persistence": {"enabled": True},
        "replicas": 1,
        "filters": [{"filter": "usage", "paid": {"m": prices}, **BUDGET}],
    }
    objects = render(folder / "sites", "east", {"edge": values})
    return on_loopback(folder, port, objects["ConfigMap", "edge"]["data"]["praxis.yaml"])


def on_loopback(folder, port, generated, **usage):
    """Keep a generated file's filters, with local files and a route to the vendor in the operator's place."""
    put(folder / "overlay.json", current([candidate(name="m", cluster="vendor", external=True)]))
    filters = {each["filter"]: each for each in yaml.safe_load(generated)["filter_chains"][0]["filters"]}
    filters["api_key_auth"]["file"] = "keys.json"
    filters["grid_route"] = {"filter": "grid_route", "overlay_file": "overlay.json"}
    filters["usage"] |= {"file": "praxis.usage.db", **usage}
    del filters["credential_inject"]
    return {
        "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
        "filter_chains": [{"name": "main", "filters": list(filters.values())}],
        "clusters": [{"name": "vendor", "endpoints": [f"127.0.0.1:{port}"]}],
    }


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2, 3))])
@pytest.mark.parametrize("form", [short_form, machine, pytest.param(chart, marks=pytest.mark.apiserver)])
async def test_each_person_is_booked_their_bill_and_stopped_at_their_budget(tmp_path, capfd, form, seed):
    chance = random.Random(seed)
    vendor = Vendor(chance)  # its streams show one token, and the rest is hidden reasoning
    keys = {name: create_key(tmp_path / "keys.json", name) for name in ("alice", "bob")}
    bill = Counter()
    async with (
        backend(vendor.answer) as api,
        edge(tmp_path, json.dumps(form(tmp_path, api.port, PRICES))) as gateway,
        httpx.AsyncClient(base_url=f"{gateway.url()}/v1", trust_env=False, timeout=60) as client,
    ):
        while keys:
            name = chance.choice(sorted(keys))
            path = chance.choice(sorted(LIMITS))
            body = {"model": "m", "stream": chance.random() < 0.8, LIMITS[path]: 9000}
            answer = await client.post(path, json=body, headers={"x-api-key": keys[name]})
            assert answer.status_code == (200 if bill[name] < BUDGET["usd_per_month"] else 429)
            if answer.is_success:
                bill[name] += vendor.bill[-1]
            else:
                del keys[name]
    books = read_totals(tmp_path / "praxis.usage.db")
    assert {key.tenant: row.usd for key, row in books.items()} == pytest.approx(bill)

    halved = {name: usd / 2 for name, usd in PRICES.items()}
    config = write(tmp_path, json.dumps(form(tmp_path, api.port, halved)))
    for day in {key.day for key in read_totals(tmp_path / "praxis.usage.db", daily=True)}:
        assert reprice_day(build_parser().parse_args(["reprice", day, "m"]), config) == 0
    books = read_totals(tmp_path / "praxis.usage.db")
    assert {key.tenant: 2 * row.usd for key, row in books.items()} == pytest.approx(bill)
    assert ("Not corrected: a grid's budgetPolicy" in capfd.readouterr().out) == (form is not short_form)
