import asyncio
from shutil import rmtree

import pytest

from forge.api import unique_values


def publish_across(lab, fault, server, stream_on):
    """Inject a fault while a client publishes. Return the writes, and what is left of them."""
    stream = stream_on(server)
    asyncio.run(stream.create())
    with lab.traffic(stream.publish, inputs=unique_values(), rate=50) as writes:
        writes.wait(100)
        with fault(server):
            writes.wait(10)
        asyncio.run(stream.create())  # it may be gone too
        writes.wait(20)
    return writes, asyncio.run(stream.read())


def assert_power_losses_lose_nothing(lab, server, stream_on, cuts):
    # Other programs make the kernel write its cache to the disk too, as when a container stops.
    # A cut just after that loses nothing, by luck.
    undecided = 0
    for _ in range(cuts):
        writes, found = publish_across(lab, lab.fault.power_loss, server, stream_on)
        try:
            writes.assert_no_lost_writes(found)
        except AssertionError as error:
            if "no block could be discarded" not in str(error):
                raise
            undecided += 1
    if undecided == cuts:
        pytest.skip("without Docker or root, a power loss can prove a loss, but not safety")


def test_a_kill_loses_nothing(lab, stream_on):
    writes, found = publish_across(lab, lab.fault.kill, "sync-default", stream_on)
    writes.assert_no_lost_writes(found)


def test_a_power_loss_loses_acknowledged_writes(lab, stream_on):
    with pytest.raises(AssertionError, match="acknowledged writes were lost"):
        assert_power_losses_lose_nothing(lab, "sync-default", stream_on, cuts=10)
    rmtree("forge-report/lost-writes", ignore_errors=True)
    lab.save_report("forge-report/lost-writes")


def test_syncing_always_loses_none(lab, stream_on):
    assert_power_losses_lose_nothing(lab, "sync-always", stream_on, cuts=3)
