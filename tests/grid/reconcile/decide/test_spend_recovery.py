"""A site that loses its ledger gets its spend back, and is never charged twice for it."""

import ast
import os
import random
import subprocess
import sys
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from grid.mesh.gossip import GossipPublisher, LocalSiteInfo
from grid.mesh.spend_codec import ALL_TIME, Receipt, SpendGossip, Stamp, read_spend
from grid.reconcile.decide.budgets import history, receipts
from grid.reconcile.decide.budgets.periods import DAY_S, LAG_S, period_at
from grid.swim.messages import Lane
from tests.grid.kit.observed_states import lab, settle
from tests.grid.reconcile.decide.test_spend import USD, report, reporting
from tests.grid.reconcile.spend_mesh import MIDNIGHT, Mesh, policy
from tests.kit import release
from tests.kit.repeats import some_of


def test_a_new_ledger_stops_waiting_for_peers_that_never_answer():
    mesh = Mesh(None, b={"old": True})
    mesh.spend("a", 1)
    assert mesh.run() == [1, 0]
    assert mesh.run(mesh.now + LAG_S) == [1, 1]


@pytest.mark.parametrize("period", [None, "monthly"])
@pytest.mark.parametrize("new_gateway", [False, True])
@pytest.mark.parametrize("backup", [False, True])
@pytest.mark.parametrize(
    ("apart", "after", "restarts"),
    [(False, 3, ""), (True, 3, ""), (True, 8, ""), (True, 3, "a"), (True, 8, "aba")],
)
def test_a_site_takes_its_spend_back(period, new_gateway, backup, apart, after, restarts):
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
    for name in restarts:
        mesh.restart_operator(name, mesh.sites[name].stored)
        mesh.run()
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
    assert [list(each.memory.gossip.held) for each in mesh.sites.values()] == [["c"], ["c"]]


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
@pytest.mark.slow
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


def episode(mesh, rng, backups):
    """Play one partition in which one site loses its ledger. Return the dollars spent, and those unheard.

    Only spend that no peer heard before the loss may go missing.
    """
    victim = rng.choice("abc")
    steps = rng.choices(["spend", "spend", "gateway", "leader", "outage", "cut"], k=14)
    steps.insert(rng.randrange(len(steps)), "loss")
    spent = unheard = lost = 0
    for step in steps:
        name = rng.choice([victim, victim, *"abc"])
        backups[name].append(mesh.sites[name].stored)
        if step in ("spend", "outage"):
            dollars = rng.randint(1, 20)
            mesh.spend(name, dollars)
            spent += dollars
            unheard += dollars if name == victim else 0
        if step in ("leader", "outage"):
            mesh.restart_operator(name, mesh.sites[name].stored)
        elif step == "gateway":
            mesh.restart_gateway(name)
        elif step == "cut":
            mesh.cut ^= {name}
        elif step == "loss":
            mesh.restart_operator(victim, rng.choice([None, rng.choice(backups[victim])]))
            lost = unheard
        mesh.run(rounds=rng.randint(1, 2))
        if victim not in mesh.cut and len(mesh.cut) < 2:
            unheard = 0
    mesh.cut = set()
    return spent, lost


@pytest.mark.parametrize(
    "seeds", [range(30), pytest.param(some_of(range(30, 1000)), marks=pytest.mark.long)], ids=["few", "many"]
)
@pytest.mark.slow
def test_no_history_loses_spend_that_a_peer_has_heard(seeds):
    for seed in seeds:
        rng = random.Random(seed)
        period = rng.choice([None, "daily"])
        mesh = Mesh(period, MIDNIGHT + 3600, "abc", a={"skew_s": 90}, b={"skew_s": -90})
        backups = {name: [site.stored] for name, site in mesh.sites.items()}
        least = most = 0
        for _ in range(3):
            spent, lost = episode(mesh, rng, backups)
            least += spent - lost
            most += spent
            counted = mesh.run(rounds=6)
            assert len(set(counted)) == 1, f"seed {seed}"
            assert least <= counted[0] <= most, f"seed {seed}"
            for site in mesh.sites.values():
                gossip = site.memory.gossip
                assert (gossip.held, gossip.receipts, gossip.taken) == ({}, {}, set()), f"seed {seed}"


def test_a_backup_from_the_middle_of_a_recovery_counts_nothing_twice():
    mesh = Mesh(None)
    mesh.spend("a", 6)
    mesh.run()
    mesh.cut = {"a"}
    mesh.restart_operator("a", None)
    mesh.restart_gateway("a")
    mesh.spend("a", 8)
    assert mesh.run() == [8, 6]
    backups = {name: site.stored for name, site in mesh.sites.items()}
    mesh.cut = set()
    assert mesh.run() == [14, 14]
    for name in "abab":
        mesh.restart_operator(name, backups[name])
        assert mesh.run() == [14, 14]


def test_two_sites_that_lose_their_ledgers_together_recover_from_a_third():
    mesh = Mesh("monthly", names="abc")
    mesh.spend("a", 6)
    mesh.spend("b", 1)
    mesh.run()
    mesh.cut = {"c"}
    for name in "ab":
        mesh.restart_gateway(name)
        mesh.spend(name, 8)
        mesh.restart_operator(name, None)
    assert mesh.run() == [16, 16, 7]
    mesh.cut = set()
    assert mesh.run() == [23, 23, 23]


def test_two_leaders_that_read_one_gateway_count_its_spend_once():
    mesh = Mesh(None)
    mesh.spend("a", 6)
    mesh.run()
    old = mesh.sites["a"]
    mesh.now += 1
    new = replace(old, memory=None, leader_since=mesh.now)
    new.reconcile(mesh.now)
    mesh.spend("a", 3)
    new.reconcile(mesh.now)
    # The old leader reads the gateway once more than the new one before it steps down.
    new.process = report(old.process.source, old.process.started_at, **old.process.micro_usd)
    mesh.spend("a", 1)
    mesh.run(rounds=1)
    mesh.sites["a"] = new
    assert max(mesh.run()) == 10
    new.process = old.process
    assert mesh.run() == [10, 10]
    assert mesh.run(mesh.now + LAG_S) == [10, 10]


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("skew_s", [-DAY_S, -5, 5, DAY_S])
def test_a_leader_on_a_machine_with_another_clock_counts_nothing_twice(skew_s, is_lost):
    mesh = Mesh(None)
    site = mesh.sites["a"]
    for total, clock in enumerate([0, skew_s, 0, skew_s], 1):
        site.skew_s = clock
        mesh.restart_operator("a", None if is_lost else site.stored)
        mesh.run()
        mesh.spend("a", 1)
        mesh.run()
        assert mesh.run(mesh.now + 2 * LAG_S) == [total, total]


@pytest.mark.parametrize(("backup", "after"), [(False, 8), (True, 3)])
def test_a_peer_without_receipts_returns_spend_too(backup, after):
    mesh = Mesh("monthly", b={"unstamped": True})
    stored = mesh.sites["a"].stored if backup else None
    mesh.spend("a", 6)
    mesh.run()
    mesh.cut = {"a"}
    mesh.restart_operator("a", stored)
    mesh.restart_gateway("a")
    mesh.spend("a", after)
    mesh.run()
    mesh.cut = set()
    assert mesh.run() == [6 + after] * 2


def test_an_old_receipt_does_not_hide_the_higher_total_of_a_peer_without_receipts():
    mesh = Mesh(None, names="abc", c={"unstamped": True})
    backup = mesh.sites["a"].stored
    for cut in (set(), {"b"}):
        mesh.cut = cut
        mesh.spend("a", 3)
        mesh.run()
    mesh.cut = {"a", "b"}
    mesh.restart_operator("a", backup)
    mesh.restart_gateway("a")
    mesh.spend("a", 4)
    mesh.run()
    mesh.cut = set()
    assert mesh.run() == [10, 10, 10]


def test_a_new_ledger_does_not_take_its_predecessor_for_a_second_leader():
    mesh = Mesh(None)
    mesh.spend("a", 3)
    mesh.run()
    mesh.sites["a"].skew_s = -10
    mesh.restart_operator("a", None)
    mesh.restart_gateway("a")
    mesh.spend("a", 4)
    assert mesh.run(rounds=40) == [7, 7]


def test_a_restore_after_a_leader_with_a_slow_clock_counts_nothing_twice():
    mesh = Mesh(None)
    site = mesh.sites["a"]
    mesh.spend("a", 4)
    mesh.run()
    backup = site.stored
    for skew_s in (-60, 0):
        site.skew_s = skew_s
        mesh.restart_operator("a", backup)
        mesh.restart_gateway("a")
        assert mesh.run() == [4, 4]


def test_a_new_leader_goes_on_asking_for_the_spend_of_a_site_that_is_gone():
    mesh = Mesh(None, names="abc")
    mesh.spend("c", 5)
    mesh.run()
    del mesh.sites["c"], mesh.sites["b"].heard.spend["c"]
    mesh.cut = {"a"}
    mesh.restart_operator("a", None)
    mesh.run()
    mesh.restart_operator("a", mesh.sites["a"].stored)
    mesh.cut = set()
    assert mesh.run() == [5, 5]


def test_receipts_are_the_first_to_leave_a_state_that_is_too_large():
    many = {(ALL_TIME, f"{number:0256}"): 1 for number in range(4096)}
    gossip = SpendGossip(held={"a": {(ALL_TIME, "acme"): 7}}, extended=True)
    publisher = GossipPublisher("b", spend=replace(gossip, receipts={"a": (Receipt(Stamp(1, 1000), many),)}))
    assert read_spend(dict(publisher.due([], LocalSiteInfo(), 1, 0))[Lane.STATE]) == gossip


def test_an_operator_that_keeps_restarting_grows_no_ledger_without_bound():
    mesh = Mesh(None)
    site, peer = mesh.sites.values()
    for _ in range(50):
        mesh.restart_operator("a", site.stored)
        mesh.spend("a", 1)
        mesh.run(rounds=1)
    assert len(site.stored.recovery.recent) == history.MAX_TIMES
    assert len(peer.stored.recovery.receipts) == receipts.MAX_PER_SITE
    assert mesh.run() == [50, 50]
    assert len(peer.stored.recovery.receipts) == 1


@pytest.mark.slow
def test_the_last_release_reads_a_state_with_receipts():
    mesh = Mesh("daily")
    mesh.spend("a", 1)
    mesh.spend("b", 2)
    mesh.run()
    mesh.restart_operator("a", None)
    mesh.run(rounds=1)
    gossip = mesh.sites["b"].memory.gossip
    assert gossip.receipts
    state = mesh.sites["b"].state(mesh.now)
    script = (
        "import sys; from grid.mesh.spend_codec import read_spend;"
        "spend = read_spend(sys.stdin.buffer.read()); print((spend.cents, spend.held))"
    )
    env = {**os.environ, "PYTHONPATH": str(release.source(release.NEWEST)), "PYTHONSAFEPATH": "1"}
    printed = subprocess.check_output([sys.executable, "-c", script], input=state, env=env)
    assert ast.literal_eval(printed.decode()) == (gossip.cents, gossip.held)


def test_a_site_learns_what_it_missed_of_a_removed_sites_spend():
    mesh = Mesh("monthly", names="abc")
    mesh.spend("b", 1)
    assert mesh.run() == [1, 1, 1]
    mesh.cut = {"c"}
    mesh.spend("b", 6)
    assert mesh.run() == [7, 7, 1]
    del mesh.sites["b"]
    for site in mesh.sites.values():
        del site.heard.spend["b"]  # as a revocation does
    mesh.cut = set()
    assert mesh.run() == [7, 7]
    assert mesh.run(until=mesh.now + 60) == [7, 7]


def test_an_idle_gateway_loses_nothing_that_it_spends_right_after_a_recovery():
    mesh = Mesh(None)
    mesh.spend("a", 6)
    mesh.run()
    mesh.restart_gateway("a")
    mesh.restart_operator("a", None)
    assert any(mesh.run(rounds=1) == [6, 6] for _ in range(4))
    mesh.spend("a", 3)
    assert mesh.run() == [9, 9]
