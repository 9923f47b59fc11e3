"""What the saver has written by the time it stops."""

import time

from edge.money.usage_file import Amounts, UsageKey, read_totals
from edge.server.usage_saver import UsageSaver
from edge.telemetry.metrics import EdgeMetrics
from tests.edge.kit.in_process_gateway import built, write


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
