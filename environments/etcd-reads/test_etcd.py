from contextlib import ExitStack
from functools import partial
from shutil import rmtree
from uuid import uuid4

import pytest

from forge.api import register_operations


def read_across_a_partition(lab, members, serializable):
    """Cut the leader off while a client of each member reads and writes one key. Return their traffics."""
    operations = register_operations(uuid4().hex)
    clients = []
    with ExitStack() as running:
        for name, member in members.items():
            call = partial(member.call, serializable=serializable)
            clients.append(running.enter_context(lab.traffic(call, inputs=operations, name=name)))
        clients[0].wait(10)
        leader = lab.wait_until(members.leader, within="60s")
        with lab.fault.partition(leader):
            lab.wait_until(partial(members.leader, besides=leader), within="60s", name="election")
            clients[0].wait(20)
    return clients


def test_serializable_reads_are_stale(lab, members):
    first, *others = read_across_a_partition(lab, members, serializable=True)
    with pytest.raises(AssertionError, match="not linearizable"):
        first.assert_linearizable(*others)
    rmtree("forge-report/stale-reads", ignore_errors=True)
    lab.save_report("forge-report/stale-reads")


def test_default_reads_are_linearizable(lab, members):
    first, *others = read_across_a_partition(lab, members, serializable=False)
    first.assert_linearizable(*others)
