"""What the saver has written by the time it stops."""

import asyncio
import json
import time

import pytest

from edge.money.storage.usage_file import Amounts, UsageKey, read_totals
from edge.server.usage_saver import UsageSaver
from edge.telemetry.metrics import EdgeMetrics
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend


async def test_a_stop_during_a_save_still_saves_what_ended_meanwhile(tmp_path):
    config = built(write(tmp_path, "models: [{name: m, servers: ['http://127.0.0.1:1']}]"))
    (journal,) = [step.filter.journal for step in config.chains["main"].steps if step.name == "usage"]
    saver = UsageSaver(time.time, EdgeMetrics())
    saver.follow(config)

    def end_a_request_and_stop(_):
        journal.add(UsageKey("2027-01-01", "alice", "", "m", is_paid=False), Amounts(1), None, {}, "")
        saver.stop()

    journal.read_spend("alice", end_a_request_and_stop)  # called within the first save
    await saver.run()
    assert list(read_totals(journal.file).values()) == [Amounts(1)]


@pytest.mark.slow
@pytest.mark.parametrize("address", ["127.0.0.1:0", "127.0.0.2:0"], ids=["kept", "replaced"])
@in_virtual_time
async def test_a_stop_saves_the_spend_of_a_request_that_outlives_a_reload(tmp_path, address):
    arrived, go = asyncio.Event(), asyncio.Event()

    async def slow(request, wire):
        if request.line.startswith(b"POST"):
            arrived.set()
            await go.wait()
        body = json.dumps({"usage": {"prompt_tokens": 3, "completion_tokens": 7}}).encode()
        await wire.send(response(200, b"content-type: application/json", body=body))

    async with backend(slow) as api, Office(tmp_path) as office:
        spending = {"input_price": 0, "output_price": 10_000, "usd_per_month": 10}
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": spending}]
        await office.start()
        request = office.later(max_tokens=100)
        await arrived.wait()
        office.config.update(listen=address, stream_keepalive_secs=20)
        await office.reload()
        asyncio.get_running_loop().call_later(5, go.set)
        await office.edge.server.stop(30)
        assert (await request).status == 200
    booked = read_totals(tmp_path / "praxis.usage.db").values()
    assert [(each.usd, each.estimated_usd) for each in booked] == [(pytest.approx(0.07), 0)]
