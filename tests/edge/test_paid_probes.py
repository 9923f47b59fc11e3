"""A server with a price is probed like any other, at a cost that is limited, capped and booked."""

import asyncio
import json
from contextlib import suppress

import pytest

from edge.money.prices.tariffs import PROBES
from edge.money.storage.usage_file import read_totals
from tests.edge.kit.model_servers import USAGE, refusal
from tests.edge.kit.short_form_gateway import Office, in_virtual_time, prompts
from tests.kit.backends import backend

pytestmark = pytest.mark.slow

PRICES = {"input_price": 1, "output_price": 1}


def probes(server):
    return [json.loads(each.body) for each in server.received if b"praxis-edge-probe" in each.head]


@pytest.mark.parametrize(
    ("settings", "stream"),
    [
        pytest.param({}, True, id="no price"),
        pytest.param({"spending": PRICES}, True, id="a price"),
        pytest.param({"spending": PRICES | {"usd_per_day": 5}}, False, id="a cap, so answers are awaited"),
    ],
)
@in_virtual_time
async def test_a_hung_server_loses_its_traffic_although_clients_leave_first(tmp_path, settings, stream):
    async with Office(tmp_path) as office:
        own = await office.add(**settings)
        paid = await office.add_fallback()
        await office.start()
        await own.fall_ill("hung")
        for _ in range(3):
            with suppress(TimeoutError):
                await asyncio.wait_for(office.ask(stream=stream), 20)
        await asyncio.sleep(40)
        assert (await office.ask("moved")).status == 200
        await own.restart()
        await asyncio.sleep(30)
        await office.ask("back")
    assert prompts(paid) == ["moved"]
    assert not probes(paid.backend)


@in_virtual_time
async def test_a_probe_is_booked_to_nobodys_budget(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add(spending=PRICES)
        await office.add_fallback(spending={"input_price": 0, "output_price": 0})
        await office.start(usd_per_day={"default": 0, "alice": 5})
        for _ in range(5):
            await office.ask("poison")
        await asyncio.sleep(5)
        assert json.loads((await office.get(b"/v1/spend")).body)["day"]["usd"] == 0
    assert len(probes(own.backend)) == 1
    books = {key.tenant: row.usd for key, row in read_totals(tmp_path / "praxis.usage.db").items()}
    assert books[PROBES] == pytest.approx(sum(USAGE.values()) / 1e6)


@pytest.mark.parametrize(
    ("settings", "is_probed"),
    [
        pytest.param({"spending": PRICES | {"usd_per_day": 1}}, True, id="room under the cap"),
        pytest.param({"spending": PRICES | {"usd_per_day": 1e-5}}, False, id="too little room"),
        pytest.param({"spending": PRICES, "drop_params": ["max_tokens"]}, False, id="no limit"),
    ],
)
@pytest.mark.parametrize(
    "refused", [refusal(500, "Broken."), refusal(400, "model is not loaded")], ids=[500, 400]
)
@in_virtual_time
async def test_a_paid_probe_has_a_limit_and_fits_under_the_cap(tmp_path, refused, settings, is_probed):
    async with backend(lambda _, wire: wire.send(refused)) as server, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{server.port}", **settings}]
        await office.add_fallback()
        await office.start()
        for _ in range(10):
            await asyncio.sleep(1)
            reply = await office.ask()
    assert reply.status == 200  # with or without probes, the fallback takes over
    assert bool(probes(server)) == is_probed
    for probe in probes(server):
        limits = [probe.get(name) for name in ("max_tokens", "max_completion_tokens", "max_output_tokens")]
        is_for_text = "messages" in probe or "prompt" in probe or "store" in probe
        assert 1 in limits or 16 in limits or not is_for_text, probe
