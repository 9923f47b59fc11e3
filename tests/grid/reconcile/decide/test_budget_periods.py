"""Budgets start again each period and survive a lost ledger, over sites that gossip real payloads."""

import os
import subprocess
import sys
from dataclasses import dataclass, field, replace
from datetime import datetime

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import msgpack

from grid.crd.network import NetworkStatus, SpendLedger, read_network
from grid.crd.site import read_site
from grid.mesh.gossip import GossipPublisher, GossipReceiver, LocalSiteInfo
from grid.mesh.spend_codec import ALL_TIME, SpendGossip, read_spend
from grid.reconcile.decide.budgets.periods import DAY_S, LAG_S, period_at
from grid.reconcile.decide.spend import network_spend
from grid.reconcile.observed_state import ObservedState
from grid.swim.messages import FactReceived, Lane
from tests.grid.reconcile.decide.test_spend import USD, report, reporting
from tests.kit import release
from tests.kit.resources import gateway, network, site
from tests.kit.worlds import lab, settle


def at(text):
    return datetime.fromisoformat(f"{text}Z").timestamp()


MIDNIGHT = at("2027-01-01T00:00")
SITES = tuple(read_site(site(name)) for name in "abc")


def policy(period, *others):
    tenants = [{"tenantId": name, "capUsd": 10, "period": period} for name in others or ["acme"]]
    return {"mode": "enforce", "tenants": tenants}


@dataclass
class Site:
    """An operator and its one gateway. `old` gossips as 0.2.0 does."""

    name: str
    budgets: dict
    skew_s: float = 0
    old: bool = False
    leader_since: float = 0
    process: object = None
    stored: object = None
    memory: object = None
    heard: GossipReceiver = field(default_factory=lambda: GossipReceiver("production"))

    def reconcile(self, now):
        made = read_network(network("production", gateway(), budgetPolicy=self.budgets))
        made = made.model_copy(update={"status": NetworkStatus(spend_ledger=self.stored)})
        spend = {("production", name): each for name, each in self.heard.spend.items()}
        observed = ObservedState(
            self.name, sites=SITES, spend=spend, started_at=self.leader_since, clock_offset_s=self.skew_s
        )
        self.memory = network_spend(made, reporting(observed, self.process), self.memory, now)
        self.stored = SpendLedger.model_validate(self.memory.ledger.model_dump(exclude_none=True))

    def state(self, now):
        gossip = self.memory.gossip
        if self.old:
            gossip = SpendGossip({key: n for key, n in gossip.cents.items() if key[0] == ALL_TIME})
        return dict(GossipPublisher(self.name, spend=gossip).due([], LocalSiteInfo(), 1, now))[Lane.STATE]


class Mesh:
    def __init__(self, period, now=MIDNIGHT - 600, names="ab", **each):
        self.now, self.revision, self.cut = now, 0, set()
        self.sites = {name: Site(name, policy(period), **each.get(name, {})) for name in names}
        for name in names:
            self.restart_gateway(name)
            self.sites[name].leader_since = self.now
        self.run()

    def restart_gateway(self, name):
        self.now += 1
        self.sites[name].process = report(
            f"{name}{self.now}", int(self.now + self.sites[name].skew_s), acme=0
        )

    def restart_operator(self, name, stored):
        self.now += 1
        site = self.sites[name]
        site.memory, site.stored, site.leader_since = None, stored, self.now
        site.heard = GossipReceiver("production")

    def spend(self, name, dollars):
        self.sites[name].process.micro_usd["acme"] += dollars * USD

    def run(self, until=None, rounds=4):
        """Gossip for a few seconds, and return the dollars that each site counts."""
        self.now = until or self.now
        for _ in range(rounds):
            self.now, self.revision = self.now + 1, self.revision + 1
            for one in self.sites.values():
                one.reconcile(self.now)
                fact = FactReceived(
                    origin=one.name,
                    lane=Lane.STATE,
                    revision=self.revision,
                    payload=one.state(self.now),
                    changed=True,
                )
                for other in self.sites.values():
                    if other is not one and not self.cut & {one.name, other.name}:
                        other.heard.handle(fact, 0, self.now)
        return [each.memory.micro_usd["acme"] / USD for each in self.sites.values()]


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
    assert mesh.sites["a"].stored.model_dump(mode="json", by_alias=True, exclude_none=True) == stored
    mesh.sites["a"].budgets = policy("monthly")
    mesh.spend("a", 1)
    assert mesh.run() == [1]
    mesh.sites["a"].budgets = policy(None)
    assert mesh.run() == [9]


def test_the_periods_of_an_older_peer_are_inferred_shared_and_returned_after_its_upgrade():
    mesh = Mesh("monthly", names="abc", c={"old": True})
    mesh.spend("c", 6)
    mesh.run()
    mesh.cut = {"b"}
    assert mesh.run(MIDNIGHT + 60)[:2] == [0, 0]
    mesh.spend("c", 2)
    assert mesh.run()[:2] == [2, 0]
    mesh.cut = set()
    assert mesh.run()[:2] == [2, 2]
    old = mesh.sites["c"].stored
    sites = tuple(each.model_copy(update={"periods": None}) for each in old.sites)
    mesh.restart_operator("c", old.model_copy(update={"sites": sites}))
    mesh.sites["c"].old = False
    mesh.run()
    mesh.spend("c", 1)
    assert mesh.run() == [3, 3, 3]


def test_a_new_ledger_stops_waiting_for_peers_that_never_answer():
    mesh = Mesh(None, b={"old": True})
    mesh.spend("a", 1)
    assert mesh.run() == [1, 0]
    assert mesh.run(mesh.now + LAG_S) == [1, 1]


@pytest.mark.parametrize("period", [None, "monthly"])
@pytest.mark.parametrize("new_gateway", [False, True])
@pytest.mark.parametrize(("backup", "apart", "after"), [(False, False, 3), (False, True, 8), (True, True, 3)])
def test_a_site_takes_its_spend_back(period, new_gateway, backup, apart, after):
    mesh = Mesh(period)
    stored = mesh.sites["a"].stored if backup else None
    mesh.spend("a", 6)
    mesh.run()
    mesh.restart_operator("a", stored)
    if new_gateway:
        mesh.restart_gateway("a")
    mesh.cut = {"a"} if apart else set()
    mesh.run()
    mesh.spend("a", after)
    mesh.run(mesh.now + 60)
    mesh.cut = set()
    assert mesh.run() == [6 + after] * 2


def test_a_gateway_that_is_read_after_the_peers_answer_is_not_counted_twice():
    mesh = Mesh(None)
    mesh.spend("a", 6)
    mesh.run()
    mesh.restart_operator("a", None)
    site, process = mesh.sites["a"], mesh.sites["a"].process
    site.process = report("idle")
    assert mesh.run() == [6, 6]
    site.process = process
    assert mesh.run() == [6, 6]


@pytest.mark.parametrize("period", [None, "monthly"])
def test_a_new_gateway_that_starts_before_the_operator_loses_none_of_its_first_spend(period):
    mesh = Mesh(period)
    mesh.spend("a", 6)
    mesh.run()
    mesh.restart_gateway("a")
    mesh.restart_operator("a", None)
    assert mesh.run() == [6, 6]
    mesh.spend("a", 3)
    assert mesh.run() == [9, 9]


def test_the_spend_of_a_site_that_is_gone_comes_back_too():
    mesh = Mesh("monthly", names="abc")
    mesh.spend("c", 4)
    mesh.run()
    del mesh.sites["c"], mesh.sites["b"].heard.spend["c"]
    mesh.restart_operator("a", None)
    assert mesh.run() == [4, 4]
    assert [each.memory.gossip.held for each in mesh.sites.values()] == [{}, {}]


def test_a_running_leader_remembers_a_deleted_network():
    world = lab(spec={"budgetPolicy": policy(None)})
    _, decision = settle(reporting(world, report(acme=6 * USD)))
    _, decision = settle(replace(world, networks=()), decision.memory)
    world, _ = settle(reporting(world, report("next", acme=3 * USD)), decision.memory)
    assert world.networks[0].status.budget_status[0].spend_usd == 9


STEPS = ["spend", "spend", "run", "gateway", "leader", "backup", "recreate", "cut", "hours"]


@settings(max_examples=60, deadline=None)
@given(
    st.sampled_from([None, "daily"]),
    st.lists(
        st.tuples(st.sampled_from(STEPS), st.sampled_from("abc"), st.integers(1, 20)), min_size=8, max_size=25
    ),
)
def test_no_history_overcharges_and_sites_agree_in_the_end(period, steps):
    mesh, spent = Mesh(period, names="abc", a={"skew_s": 5}, b={"skew_s": -5}), []
    backups = {name: [] for name in "abc"}

    def check(counted):
        start = period_at(period, mesh.now - LAG_S).start - 5 if period else 0
        assert max(counted) <= sum(dollars for when, dollars in spent if when >= start)

    for step, name, number in steps:
        backups[name].append(mesh.sites[name].stored)
        if step == "spend":
            mesh.spend(name, number)
            spent.append((mesh.now, number))
        elif step == "gateway":
            mesh.restart_gateway(name)
        elif step == "cut":
            mesh.cut ^= {name}
        elif step == "hours":
            mesh.now += number * 3600
        elif step != "run":
            old = backups[name][number % len(backups[name])]
            mesh.restart_operator(name, {"leader": backups[name][-1], "backup": old}.get(step))
        if step == "run" or number % 2:
            check(mesh.run(rounds=1))
    mesh.cut = set()
    counted = mesh.run(mesh.now + 60)
    check(counted)
    assert len(set(counted)) == 1


@pytest.mark.parametrize("extension", [1, [], {"periods": {"p": {"acme": -1}}}, {"periods": 1}, {"other": 1}])
def test_an_unknown_trailing_field_leaves_the_all_time_spend(extension):
    state = msgpack.encode([1, [], [], {}, [], {"acme": 7}, extension])
    assert read_spend(state) == SpendGossip({(ALL_TIME, "acme"): 7})


def test_release_0_2_0_reads_the_all_time_spend_of_a_state_with_periods(tmp_path):
    mesh = Mesh("daily")
    mesh.spend("a", 2)
    mesh.run()
    script = "import sys, grid.mesh.lanes as l; print(l.read_state(sys.stdin.buffer.read(), 'a').spend['acme'].value)"
    env = {**os.environ, "PYTHONPATH": str(release.unpack(tmp_path, "0.2.0")), "PYTHONSAFEPATH": "1"}
    state = mesh.sites["a"].state(mesh.now)
    assert subprocess.check_output([sys.executable, "-c", script], input=state, env=env) == b"200\n"
