"""The metrics of tenants' budgets, and the guide's alert on them."""

import asyncio
import json
import subprocess

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from edge.keys.key_store import create_key
from edge.money.caps import Spend
from edge.money.prices.tariffs import PROBES, TenantBudgets
from edge.money.storage.usage_file import Amounts, UsageKey
from edge.money.tenant_standings import nearest_to_limits, read_tenant_spend
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.usage_files import add_usage
from tests.kit.guides import blocks

SPENT, LIMIT = "praxis_tenant_spending_usd", "praxis_tenant_spending_cap_usd"
USD = st.integers(0, 50).map(float)


def test_spend_is_by_person_for_today_and_this_month(tmp_path):
    days = {"2026-12-31": "ann@example.com", "2027-01-01": "Ann@example.com", "2027-01-31": "ann@example.com"}
    add_usage(
        tmp_path / "u.db",
        {UsageKey(day, name, "", "m", True): Amounts(1, usd=2) for day, name in days.items()},
    )
    assert read_tenant_spend(tmp_path / "u.db", "2027-01-31", None) == {"ann@example.com": Spend(2, 4)}
    assert read_tenant_spend(tmp_path / "absent.db", "2027-01-31", None) == {}


def test_a_tenant_needs_a_limit_and_either_spend_or_its_own_entry():
    budgets = TenantBudgets({"default": 10, "ci": None, "idle": 5, "barred": 0}, {})
    spend = dict.fromkeys(("ann", "ci", PROBES), Spend(1, 1))
    assert [each.tenant for each in nearest_to_limits(spend, budgets, 9)] == ["ann", "barred", "idle"]


@given(st.dictionaries(st.text("abc", min_size=1, max_size=3), st.tuples(USD, USD, st.integers(1, 50))))
def test_no_tenant_that_is_left_out_is_nearer_to_a_limit_than_one_that_is_kept(people):
    budgets = TenantBudgets({name: limit for name, (_, _, limit) in people.items()}, {"default": 60})
    spend = {name: Spend(today, today + earlier) for name, (today, earlier, _) in people.items()}
    used = {name: max(each.day / people[name][2], each.month / 60) for name, each in spend.items()}
    kept = nearest_to_limits(spend, budgets, 3)
    assert [used[each.tenant] for each in kept] == sorted(used.values(), reverse=True)[:3]


def gauges(office):
    found = {}
    for family in office.edge.process.metrics.metrics.collect():
        for sample in family.samples if family.name in (SPENT, LIMIT) else ():
            found[family.name, sample.labels["tenant"], sample.labels["period"]] = sample.value
    return found


@pytest.mark.slow
@in_virtual_time
async def test_the_gauges_follow_spend_reloads_and_the_nearest_tenants(tmp_path, monkeypatch):
    monkeypatch.setattr("edge.server.budget_gauges.MAX_TENANTS", 1)
    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", "bob@example.com")
        await office.add(spending={"input_price": 1000, "output_price": 1000})
        await office.start(usd_per_day=50)

        async def ask_and_expect(name, key):
            assert (await office.ask(key=key, max_tokens=5)).status == 200
            usd = json.loads((await office.get(b"/v1/spend", key)).body)["day"]["usd"]
            assert usd > 0
            await asyncio.sleep(10)
            expected = {(SPENT, name, "day"): usd, (SPENT, name, "month"): usd, (LIMIT, name, "day"): 50}
            assert gauges(office) == pytest.approx(expected)

        await ask_and_expect("alice", office.key)
        await office.ask(key=bob, max_tokens=5)
        await ask_and_expect("bob@example.com", bob)
        del office.config["usd_per_day"]
        await office.reload()
        await asyncio.sleep(10)
        assert gauges(office) == {}


@pytest.mark.slow
@pytest.mark.needs("promtool")
def test_the_guides_rule_fires_once_for_a_tenant_at_80_percent(tmp_path):
    (rules,) = [each for each in blocks("docs/guides/gateway/budgets.md", "yaml") if "alert:" in each]
    (tmp_path / "rules.yaml").write_text(rules)
    series = []
    for instance in ("a", "b"):  # gateways with one store export the same numbers
        for tenant, period, spent, limit in (
            ("ann@example.com", "day", "15.9 16 0", "20 20 20"),
            ("ann@example.com", "month", "90 90 90", ""),
            ("barred", "day", "0 0 0", "0 0 0"),
        ):
            labels = f'{{job="edge",instance="{instance}",tenant="{tenant}",period="{period}"}}'
            series += [
                {"series": name + labels, "values": values}
                for name, values in ((SPENT, spent), (LIMIT, limit))
                if values
            ]
    alert = {
        "exp_labels": {"job": "edge", "tenant": "ann@example.com", "period": "day"},
        "exp_annotations": {"summary": "ann@example.com has spent 80% of the day's budget."},
    }
    cases = [
        {"eval_time": time, "alertname": "BudgetNearlySpent", "exp_alerts": alerts}
        for time, alerts in (("0m", []), ("1m", [alert]), ("2m", []))
    ]
    test = {"interval": "1m", "input_series": series, "alert_rule_test": cases}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": [test]}))
    argv = ["promtool", "test", "rules", "test.yaml"]
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
