"""A concurrency slot is released exactly once, however the request ends."""

import pytest

from edge.chain import Exchange
from edge.filters.concurrency_limit.filter import ConcurrencyLimit
from edge.shared_memory import SharedMemory
from edge.wire.faults import End
from tests.edge.kit.filter_bench import FilterHarness, run_end, status_of


@pytest.fixture(params=[1, 2], ids=["one process", "workers"])
def bench(request) -> FilterHarness:
    made = FilterHarness()
    if request.param > 1:
        made.state.shared = SharedMemory(request.param)
    return made


def begin(bench: FilterHarness, made: ConcurrencyLimit, tenant: str) -> tuple[Exchange, int | None]:
    exchange = bench.exchange(made)
    exchange.tenant = tenant
    return exchange, status_of(exchange.on_head())


def limit(bench: FilterHarness, **options: int) -> ConcurrencyLimit:
    return bench.build(ConcurrencyLimit, **options)


@pytest.mark.parametrize(
    ("options", "tenants", "statuses"),
    [
        pytest.param({"max_requests": 2}, ["a", "b", "c"], [None, None, 429], id="together"),
        pytest.param({"max_per_tenant": 1}, ["a", "b", "a"], [None, None, 429], id="per tenant"),
        pytest.param(
            {"max_requests": 2, "max_per_tenant": 1}, ["a", "a", "b", "c"], [None, 429, None, 429], id="both"
        ),
    ],
)
def test_slots_are_limited(
    bench, options: dict[str, int], tenants: list[str], statuses: list[int | None]
) -> None:
    made = limit(bench, **options)
    assert [begin(bench, made, tenant)[1] for tenant in tenants] == statuses


@pytest.mark.parametrize("end", list(End))
def test_every_outcome_releases_the_slot(bench, end: End) -> None:
    made = limit(bench, max_requests=1)
    first, _ = begin(bench, made, "a")
    refused, status = begin(bench, made, "a")
    assert status == 429
    run_end(refused)  # it had no slot to release
    assert begin(bench, made, "a")[1] == 429
    run_end(first, end)
    assert begin(bench, made, "a")[1] is None


def test_streams_of_before_a_reload_still_count(bench) -> None:
    first, _ = begin(bench, limit(bench, max_requests=1), "a")
    after = limit(bench, max_requests=1)
    assert begin(bench, after, "a")[1] == 429
    run_end(first)
    assert begin(bench, after, "a")[1] is None


@pytest.mark.parametrize(("option", "reads"), [("max_requests", set()), ("max_per_tenant", {"tenant"})])
def test_each_end_frees_one_slot_and_a_lower_limit_applies_at_once(bench, option, reads) -> None:
    made = limit(bench, **{option: 4})
    assert made.traits.reads == reads
    running = [begin(bench, made, "a")[0] for _ in range(4)]
    assert begin(bench, limit(bench, **{option: 1}), "a")[1] == 429
    for ended in (running[:1], running[1:]):
        for exchange in ended:
            run_end(exchange)
        assert [begin(bench, made, "a")[1] for _ in range(len(ended) + 1)] == [None] * len(ended) + [429]


@pytest.mark.parametrize("option", ["max_requests", "max_per_tenant"])
def test_a_slot_counts_at_other_workers_until_its_own_dies(option) -> None:
    memory = SharedMemory(2)
    statuses = []
    for worker in range(2):
        bench = FilterHarness()
        bench.state.shared = memory
        made = limit(bench, **{option: 1})
        memory.worker = worker
        statuses.append(begin(bench, made, "a")[1])
    assert statuses == [None, 429]
    memory.release(0)
    assert begin(bench, made, "a")[1] is None
