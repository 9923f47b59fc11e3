"""The spend ledger never counts more than was spent, and budgets act on what it has counted."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.contract.status import Coverage, GatewayStatus, SpendReport
from grid.crd.network import read_network
from grid.crd.spend import SpendLedger
from grid.mesh.gossip import MIN_PUBLISH_S, GossipPublisher, LocalSiteInfo
from grid.mesh.lanes import read_state
from grid.mesh.spend_codec import ALL_TIME, SpendGossip
from grid.reconcile.decide.budgets.periods import period_at
from grid.reconcile.decide.budgets.sources import MAX_ENTRIES, MAX_SOURCES, SourceTable
from grid.reconcile.decide.policy import spec_warnings
from grid.reconcile.decide.spend import NetworkSpend, budget_statuses, network_spend
from grid.swim.messages import Lane
from tests.grid.kit.observed_states import NOW, lab, settle
from tests.grid.kit.resources import gateway, network

USD = 1_000_000


def world(mode="enforce", tenants=("acme", "globex"), cap=10):
    policy = {"tenants": [{"tenantId": name, "capUsd": cap} for name in tenants], "mode": mode}
    return lab(spec={"budgetPolicy": policy})


def report(source="a", started_at=100, **micro_usd):
    return SpendReport(source=source, started_at=started_at, micro_usd=micro_usd)


def reporting(observed, *reports):
    status = GatewayStatus(
        network="production",
        gateway="edge-us-east",
        site="edge-us-east",
        ready=True,
        not_ready=(),
        draining=False,
        accepted=None,
        serving=None,
        age_s=None,
        rejections=0,
        last_rejection=None,
        coverage=Coverage(routes=0, open=0, missing=0),
        spend=reports,
    )
    return replace(observed, gateways={("grid-system", "edge-us-east"): status})


def collect(observed, ledger, *reports):
    return network_spend(observed.networks[0], reporting(observed, *reports), NetworkSpend(ledger), NOW)


def says(site, cents):
    return {("production", site): SpendGossip({(ALL_TIME, "acme"): cents}, {"edge-control": {}})}


def shown(observed):
    return {
        each.tenant_id: (each.spend_usd, each.spend_ratio)
        for each in observed.networks[0].status.budget_status
    }


@pytest.mark.parametrize(
    ("mode", "acme", "exhausted"),
    [
        (None, (0, 0), set()),
        ("informational", (0, 0), set()),
        ("report", (10, 1), set()),
        ("enforce", (10, 1), {"acme"}),
    ],
)
def test_only_the_configured_mode_reports_or_refuses(mode, acme, exhausted) -> None:
    observed = reporting(world(mode), report(acme=4 * USD, unlisted=USD))
    observed, decision = settle(replace(observed, spend=says("provider-west", 600)))
    assert shown(observed) == {"acme": acme, "globex": (0, 0)}
    assert [each.overlay.exhausted_tenants for each in observed.stored] == [exhausted] * 2
    assert [each.cents for each in decision.spend.values()] == [{(ALL_TIME, "acme"): 400}] * any(acme)
    for _ in range(2):
        observed, decision = settle(observed, decision.memory)
    assert decision.actions == ()


def test_a_new_leader_without_gossip_or_gateways_keeps_the_lower_bound() -> None:
    heard = says("provider-west", 600)
    observed, _ = settle(replace(reporting(world(), report(acme=4 * USD)), spend=heard))
    observed, _ = settle(replace(observed, spend={}, gateways={}))
    assert shown(observed)["acme"] == (10, 1)
    assert observed.stored[0].overlay.exhausted_tenants == {"acme"}


def test_an_origin_without_a_grid_site_cannot_spend() -> None:
    observed = replace(world(), spend=says("stranger", 10**6))
    assert collect(observed, None).micro_usd["acme"] == 0


def test_a_tenant_that_leaves_the_policy_and_returns_is_counted_once() -> None:
    ledger = collect(world(), None, report(acme=5)).ledger
    ledger = collect(world(tenants=["globex"]), ledger, report(acme=7)).ledger
    ledger = collect(world(None), ledger, report(acme=8)).ledger
    assert collect(world(), ledger, report(acme=9)).micro_usd["acme"] == 9


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from(["spend", "read", "restart", "new leader"]), st.integers(0, 50))))
def test_restarts_and_old_ledgers_never_count_twice(steps) -> None:
    observed, ledgers = WORLD, [SpendLedger()]
    ledger, processes, spent, read = ledgers[0], [report("0", acme=0), report("1", acme=0)], 0, {}
    for at, (step, number) in enumerate(steps):
        process = processes[number % 2]
        if step == "spend":
            spent += number
            processes[number % 2] = report(process.source, acme=process.micro_usd["acme"] + number)
        elif step == "restart":
            processes[number % 2] = report(f"restart-{at}", acme=0)
        elif step == "new leader":
            ledger = ledgers[number % len(ledgers)]
            read = {each.source: each.micro_usd["acme"] for each in ledger.sources}
        else:
            result = collect(observed, ledger, process, process)
            ledger, read[process.source] = result.ledger, process.micro_usd["acme"]
            ledgers.append(ledger)
            assert result.micro_usd["acme"] == sum(read.values()) <= spent


WORLD = world()


def test_a_forgotten_process_is_not_counted_again() -> None:
    ledger = None
    for number in range(MAX_SOURCES + 1):
        ledger = collect(WORLD, ledger, report(str(number), number, acme=10)).ledger
    assert len(ledger.sources) == MAX_SOURCES
    again = collect(WORLD, ledger, report("0", 0, acme=10))
    assert again.micro_usd["acme"] == 10 * (MAX_SOURCES + 1)
    assert (
        collect(WORLD, again.ledger, report("0", 0, acme=13)).micro_usd["acme"] == again.micro_usd["acme"] + 3
    )


def test_more_running_processes_than_fit_leave_the_ledger_stable() -> None:
    tenants = [f"t{number}" for number in range(1024)]
    reports = [report(str(number), **dict.fromkeys(tenants, 1)) for number in range(10)]
    first = collect(world(tenants=tenants), None, *reports)
    assert sum(first.micro_usd.values()) == MAX_ENTRIES
    assert collect(world(tenants=tenants), first.ledger, *reports).ledger == first.ledger


def test_a_gateway_that_cannot_report_and_a_bad_tenant_are_warned_of() -> None:
    policy = {"mode": "report", "tenants": [{"tenantId": "", "capUsd": 1}]}
    warnings = list(spec_warnings(read_network(network("n", gateway(), budgetPolicy=policy)), "grid-system"))
    assert [text.split()[0] for text in warnings] == [
        "spec.budgetPolicy.tenants[0].tenantId",
        "spec.gatewayRefs[0]",
    ]


def test_a_second_budget_for_one_tenant_is_warned_of() -> None:
    tenants = [
        {"tenantId": name, "capUsd": cap, "period": period}
        for name, cap, period in [("a", 100, "monthly"), ("b", 5, "daily"), ("a", 10, "daily")]
    ]
    declared = read_network(network("n", budgetPolicy={"mode": "enforce", "tenants": tenants}))
    (warning,) = spec_warnings(declared, "grid-system")
    assert warning.startswith("spec.budgetPolicy.tenants[2] repeats a tenantId")


def test_changed_spend_is_gossiped_at_the_pace_of_metrics() -> None:
    publisher = GossipPublisher("east")
    list(publisher.due([], LocalSiteInfo(), 1, 0.0))
    publisher.spend = SpendGossip({(ALL_TIME, "acme"): 7})
    assert not list(publisher.due([], LocalSiteInfo(), 2, MIN_PUBLISH_S / 2))
    state = dict(publisher.due([], LocalSiteInfo(), 2, MIN_PUBLISH_S))[Lane.STATE]
    assert read_state(state, "east").spend["acme"].slots == {"east": 7}


def test_a_status_that_lacks_only_its_recovery_is_not_written_again() -> None:
    observed, decision = settle(reporting(world(), report(acme=USD)))
    for _ in range(2):
        observed, decision = settle(observed, decision.memory)
    (stored,) = observed.networks
    ledger = stored.status.spend_ledger.model_copy(update={"recovery": None})
    status = stored.status.model_copy(update={"spend_ledger": ledger})
    observed = replace(observed, networks=(stored.model_copy(update={"status": status}),))
    assert settle(observed, decision.memory)[1].actions == ()
    observed, _ = settle(reporting(observed, report(acme=2 * USD)), decision.memory)
    assert observed.networks[0].status.spend_ledger.recovery.recent


@pytest.mark.parametrize(
    ("cap", "micro_usd", "is_exhausted", "ratio", "cents"),
    [
        (0, 0, True, 1, []),
        (0.000001, 0, False, 0, []),
        (0.01, 9_999, False, 0.9999, []),
        (0.01, 10_000, True, 1, [1]),
        (0.03, 49_999, True, 1.666633, [4]),
    ],
)
def test_a_budget_ends_at_its_cap_and_peers_hear_whole_cents(cap, micro_usd, is_exhausted, ratio, cents):
    observed = world(tenants=["acme"], cap=cap)
    spend = collect(observed, SpendLedger(), report(acme=micro_usd))
    (status,) = budget_statuses(observed.networks[0], spend)
    assert ("acme" in spend.exhausted, status["spendRatio"]) == (is_exhausted, ratio)
    assert list(spend.gossip.cents.values()) == cents


@pytest.mark.parametrize(("length", "fitting"), [(96, 640), (117, 528)])
def test_the_names_of_exhausted_tenants_fit_in_64_000_bytes(length, fitting):
    tenants = [f"{number:0{length}}" for number in range(700)]
    assert collect(world(tenants=tenants, cap=0), None).exhausted == set(tenants[:fitting])


def test_their_resets_get_the_room_that_is_left():
    tenants = [f"{number:096}" for number in range(612)]  # 100 bytes a name, and 112 a reset
    day = period_at("daily", 1_800_000_000)
    spend = NetworkSpend(exhausted=frozenset(tenants), periods=dict.fromkeys(tenants, day))
    assert spend.resets() == dict.fromkeys(tenants[:25], day.end)


@pytest.mark.parametrize(
    ("started_at", "totals", "counted"),
    [
        pytest.param(101, [1, 1, 7, 5, 9], 9, id="a stale report changes nothing"),
        pytest.param(500, [5], 5, id="a new process"),
        pytest.param(100, [5, 12], 7, id="one that may have been counted sets a baseline"),
        pytest.param(50, [0, 5], 5, id="a baseline of zero"),
    ],
)
def test_what_a_process_adds_after_one_from_second_100_was_forgotten(started_at, totals, counted):
    table = SourceTable({}, 0, {"acme"}, {}, 1000.0)
    table.collect([report("old", 100, acme=1)])
    table.forget("old")
    added = [table.collect([report("a", started_at, acme=total)])["a"] for total in totals]
    assert sum(each.total() for each in added) == counted


def test_the_spellings_of_an_address_count_towards_its_budget():
    spent = {"ann@example.com": 6 * USD, "ANN@example.com": 4 * USD, "Acme": 10 * USD}
    spend = collect(world(tenants=("Ann@example.com", "acme")), NetworkSpend().ledger, report(**spent))
    assert spend.exhausted == {"Ann@example.com"}
