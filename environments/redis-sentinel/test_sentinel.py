from itertools import count
from shutil import rmtree
from uuid import uuid4

import pytest


def write_across_a_partition(lab, nodes, replicas):
    """Cut the primary off while a client writes to it. Return the writes, and what is left of them."""
    primary = lab.wait_until(nodes.settled, within="90s")
    key = uuid4().hex

    def add(number):
        _, copies = nodes[primary].pipeline(transaction=False).sadd(key, number).wait(replicas, 500).execute()
        if copies < replicas:
            raise TimeoutError(f"only {copies} replicas confirmed the write")

    with lab.traffic(add, inputs=count(), rate=20) as writes:
        writes.wait(20)
        with lab.fault.partition(primary):
            lab.wait_until(lambda: len(nodes.primaries()) == 2, within="90s", name="failover")
        primary = lab.wait_until(nodes.settled, within="90s")  # the client follows the failover
        writes.wait(10)
    return writes, [int(number) for number in nodes[primary].smembers(key)]


def test_sentinel_loses_acknowledged_writes(lab, nodes):
    writes, found = write_across_a_partition(lab, nodes, replicas=0)
    with pytest.raises(AssertionError, match="acknowledged writes were lost"):
        writes.assert_no_lost_writes(found)
    rmtree("forge-report/lost-writes", ignore_errors=True)
    lab.save_report("forge-report/lost-writes")


def test_waiting_for_both_replicas_loses_none(lab, nodes):
    writes, found = write_across_a_partition(lab, nodes, replicas=2)
    writes.assert_no_lost_writes(found)
