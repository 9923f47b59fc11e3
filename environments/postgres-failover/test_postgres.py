from functools import partial
from shutil import rmtree

import pytest

from forge.api import unique_values


def write_across_a_failover(lab, sql, synchronous_commit):
    """Cut the primary off, kill it and promote the standby. Return the writes, and what is left of them."""
    insert = partial(sql, "INSERT INTO writes VALUES (%s)", synchronous_commit=synchronous_commit)
    with lab.traffic(insert, inputs=unique_values(), timeout="2s", name="insert") as writes:
        writes.wait(10)
        with lab.fault.partition("primary"):
            writes.wait(10)
            lab.fault.kill("primary")  # until the test ends
        sql("SELECT pg_promote()", role="standby")
        writes.wait(10)
    return writes, sql("SELECT value FROM writes")


def test_asynchronous_replication_loses_commits(lab, sql):
    writes, found = write_across_a_failover(lab, sql, synchronous_commit="local")
    with pytest.raises(AssertionError, match="acknowledged writes were lost"):
        writes.assert_no_lost_writes(found)
    rmtree("forge-report/lost-writes", ignore_errors=True)
    lab.save_report("forge-report/lost-writes")


def test_synchronous_replication_loses_none(lab, sql):
    writes, found = write_across_a_failover(lab, sql, synchronous_commit="on")
    writes.assert_no_lost_writes(found)
