"""The spend that a gateway reports to its operator."""

from edge.money.tenant_spend import SpendCounter


def test_totals_grow_under_one_source_until_a_restart():
    counter = SpendCounter(lambda: 0.0)
    counter.add("alice", 1.5)
    first = counter.report()
    counter.add("alice", 1.4999999)
    second = counter.report()
    assert (first.micro_usd, second.micro_usd) == ({"alice": 1}, {"alice": 3})
    assert first.source == second.source != SpendCounter(lambda: 0.0).report().source


def test_a_full_report_takes_no_new_tenant_and_still_counts_the_others():
    counter = SpendCounter(lambda: 0.0, workers=100_000)
    assert [counter.add(tenant, 1) for tenant in ("a\nb", "alice", "bob", "alice")] == [
        False,
        True,
        False,
        True,
    ]
    assert counter.report().micro_usd == {"alice": 2}


def test_a_report_dates_from_the_first_spend():
    counter = SpendCounter(iter([100.0, 200.5, 300.0]).__next__)
    assert counter.report().started_at == 100
    counter.add("alice", 1)
    counter.add("bob", 1)
    assert counter.report().started_at == 200
