"""Budgets start again each period, over sites that gossip real payloads."""

import os
import subprocess
import sys

import pytest
from msgspec import msgpack

from grid.crd.spend import SpendLedger
from grid.mesh.spend_codec import ALL_TIME, SpendGossip, read_spend
from grid.reconcile.decide.budgets.periods import DAY_S, period_at
from tests.grid.kit.observed_states import lab, settle
from tests.grid.reconcile.decide.test_spend import USD, report, reporting
from tests.grid.reconcile.spend_mesh import MIDNIGHT, Mesh, at, policy
from tests.kit import release


@pytest.mark.parametrize(
    ("kind", "now", "first", "following"),
    [
        ("daily", "2026-12-31T23:59:59", "2026-12-31", "2027-01-01"),
        ("weekly", "2027-01-03T23:59:59", "2026-12-28", "2027-01-04"),
        ("weekly", "2027-01-04T00:00:00", "2027-01-04", "2027-01-11"),
        ("monthly", "2028-02-29T12:00:00", "2028-02-01", "2028-03-01"),
        ("monthly", "2026-12-31T12:00:00", "2026-12-01", "2027-01-01"),
    ],
)
def test_periods_follow_the_calendar(kind, now, first, following):
    period = period_at(kind, at(now))
    assert (period.name, period.end) == (f"{first}/{kind}", at(f"{following}T00:00"))


def test_the_overlay_and_the_status_start_again_with_the_period():
    world = reporting(
        lab(spec={"budgetPolicy": policy("monthly")}), report("a", int(MIDNIGHT - 900), acme=10 * USD)
    )
    memory, seen = None, []
    for now in (MIDNIGHT - 1, MIDNIGHT):
        world, decision = settle(world, memory, now)
        memory, (status,) = decision.memory, world.networks[0].status.budget_status
        seen.append((status.spend_usd, status.resets_at, world.stored[0].overlay.exhausted_tenants))
        assert world.stored[0].overlay.budget_resets == ({"acme": MIDNIGHT} if now < MIDNIGHT else {})
    assert seen == [(10, "2027-01-01T00:00:00Z", {"acme"}), (0, "2027-02-01T00:00:00Z", set())]
    world, decision = settle(world, memory, MIDNIGHT + 1)
    assert settle(world, decision.memory, MIDNIGHT + 2)[1].actions == ()


def test_sites_with_different_clocks_change_over_apart_and_then_agree():
    mesh = Mesh("monthly", a={"skew_s": 120})
    mesh.spend("a", 3)
    mesh.spend("b", 4)
    assert mesh.run() == [7, 7]
    assert mesh.run(MIDNIGHT - 60) == [0, 7]
    mesh.spend("a", 1)
    mesh.spend("b", 2)
    assert mesh.run() == [1, 9]
    assert mesh.run(MIDNIGHT + 60) == [1, 1]


def test_a_clock_that_jumps_ahead_and_back_loses_nothing():
    mesh = Mesh("daily", names="a")
    mesh.spend("a", 3)
    mesh.run()
    mesh.sites["a"].skew_s = 400 * DAY_S
    mesh.run()
    mesh.spend("a", 1)
    assert mesh.run() == [1]
    mesh.sites["a"].skew_s = 0
    assert mesh.run() == [3]


@pytest.mark.parametrize(("back_at", "counted"), [(MIDNIGHT - 60, 7), (MIDNIGHT + 60, 2)])
def test_an_outage_is_charged_only_if_it_lies_within_the_period(back_at, counted):
    mesh = Mesh("daily")
    mesh.spend("a", 5)
    mesh.restart_operator("a", mesh.sites["a"].stored)
    mesh.run(back_at)
    mesh.spend("a", 2)
    assert mesh.run() == [counted] * 2


def test_a_new_tenant_is_not_charged_for_earlier_periods():
    mesh = Mesh("daily", names="a")
    site = mesh.sites["a"]
    site.process.micro_usd["globex"] = 50 * USD
    mesh.run(MIDNIGHT + 60)
    site.budgets = policy("daily", "acme", "globex", "initech")
    mesh.run()
    site.process.micro_usd.update(globex=51 * USD, initech=2 * USD)
    mesh.run()
    assert site.memory.micro_usd == {"acme": 0, "globex": USD, "initech": 2 * USD}


def test_a_ledger_of_0_2_0_keeps_its_totals_when_a_period_is_set_and_removed():
    mesh = Mesh(None, names="a")
    process = mesh.sites["a"].process
    source = {"source": process.source, "startedAt": process.started_at, "microUsd": {"acme": 4 * USD}}
    sites = [{"site": name, "microUsd": {"acme": 4 * USD}} for name in "ab"]
    stored = {"sites": sites, "sources": [source], "forgottenBefore": 0}
    mesh.restart_operator("a", SpendLedger.model_validate(stored))
    mesh.spend("a", 4)
    assert mesh.run() == [8]
    ledger = mesh.sites["a"].stored
    assert ledger.model_dump(mode="json", by_alias=True, exclude_none=True, exclude={"recovery"}) == stored
    mesh.sites["a"].budgets = policy("monthly")
    mesh.spend("a", 1)
    assert mesh.run() == [1]
    mesh.sites["a"].budgets = policy(None)
    assert mesh.run() == [9]


@pytest.mark.parametrize("extension", [1, [], {"periods": {"p": {"acme": -1}}}, {"periods": 1}, {"other": 1}])
def test_an_unknown_trailing_field_leaves_the_all_time_spend(extension):
    state = msgpack.encode([1, [], [], {}, [], {"acme": 7}, extension])
    assert read_spend(state) == SpendGossip({(ALL_TIME, "acme"): 7})


def test_the_last_release_reads_the_all_time_spend_of_a_state_with_periods():
    mesh = Mesh("daily")
    mesh.spend("a", 2)
    mesh.run()
    script = "import sys, grid.mesh.lanes as l; print(l.read_state(sys.stdin.buffer.read(), 'a').spend['acme'].value)"
    env = {**os.environ, "PYTHONPATH": str(release.source(release.NEWEST)), "PYTHONSAFEPATH": "1"}
    state = mesh.sites["a"].state(mesh.now)
    assert subprocess.check_output([sys.executable, "-c", script], input=state, env=env) == b"200\n"
