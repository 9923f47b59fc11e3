"""Generated workloads are repeatable and have the load that they state."""

import pytest

from e2e.bench.batches import plan
from e2e.bench.workloads import TRACE, WORKLOADS, capacity, generate

NAMED = {workload.name: workload for workload in WORKLOADS if workload is not TRACE}


def test_a_seed_fixes_the_requests():
    assert generate(NAMED["kv"], 1) == generate(NAMED["kv"], 1) != generate(NAMED["kv"], 2)
    assert generate(NAMED["local"], 1) == generate(NAMED["local-declared"], 1)


@pytest.mark.parametrize(
    ("name", "per_second"),
    [("equal", 4.86), ("uneven", 3.78), ("kv", 4.86), ("local", 4.0), ("outside", 4.76), ("overload", 7.43), ("region-loss", 3.43)],
)  # fmt: skip
def test_the_rate_of_the_second_phase(name, per_second):
    start, end = NAMED[name].burst
    sent = sum(start <= r.at < end for seed in range(20) for r in generate(NAMED[name], seed).requests)
    assert sent / 20 / (end - start) == pytest.approx(per_second, rel=0.05)


def test_a_server_completes_four_requests_in_2100_ms_unless_it_is_the_slow_one():
    assert [4 / capacity(s) for s in generate(NAMED["uneven"], 1).servers] == pytest.approx([2.1, 2.1, 6.3])


def test_requests_are_in_order_and_use_every_edge_and_tenant():
    requests = generate(NAMED["outside"], 1).requests
    assert [r.at for r in requests] == sorted(r.at for r in requests)
    assert {r.edge for r in requests} == {None, 0, 1, 2, 3}
    tenants = [r.tenant for r in generate(NAMED["overload"], 1).requests]
    assert tenants.count("small") / len(tenants) == pytest.approx(0.1, abs=0.04)


def test_arms_share_their_requests_but_no_name_and_a_fault_runs_alone():
    batches = plan(list(NAMED.values()), (1, 2), ("grid", "haproxy"))
    runs = [run for batch in batches for run in batch]
    assert len({run.name for run in runs}) == len(runs) == 4 * len(NAMED)
    assert all(ours.schedule == peer.schedule for ours, peer in zip(runs[::2], runs[1::2], strict=True))
    assert [len(batch) for batch in batches if any(run.workload.loses for run in batch)] == [4, 4]
