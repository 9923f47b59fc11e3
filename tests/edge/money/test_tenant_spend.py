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


def test_a_full_report_takes_no_new_tenant_and_still_counts_the_others():
    counter = SpendCounter(0.0, workers=100_000)
    assert [counter.add(tenant, 1) for tenant in ("a\nb", "alice", "bob", "alice")] == [
        False,
        True,
        False,
        True,
    ]
    assert counter.report().micro_usd == {"alice": 2}
