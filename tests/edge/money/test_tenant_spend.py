"""The spend that a gateway reports to its operator."""

from edge.money.tenant_spend import SpendCounter


def test_totals_grow_under_one_source_until_a_restart():
    counter = SpendCounter(0.0)
    counter.add("alice", 1.5)
    first = counter.report()
    counter.add("alice", 1.4999999)
    second = counter.report()
    assert (first.micro_usd, second.micro_usd) == ({"alice": 1}, {"alice": 3})
    assert first.source == second.source != SpendCounter(0.0).report().source
