"""Admission and ranking settings from a GridNetwork, with defaults."""

from typing import Any

import pytest

from grid.contract.overlay import Admission
from grid.crd.network import GridNetwork, read_network
from grid.reconcile.decide import policy
from grid.scoring.admission import HysteresisPolicy
from grid.scoring.rank import RankingPolicy, RoutingOrder
from grid.scoring.signals import PRESETS, Weights
from tests.grid.kit.resources import gateway, network


def made(**spec: Any) -> GridNetwork:
    return read_network(network("production", **spec))


def test_an_empty_spec_has_the_documented_defaults() -> None:
    assert policy.rules(made()).admission == HysteresisPolicy()
    assert policy.rules(made()).ttl_s == 300.0
    assert policy.preference(made()) == RankingPolicy(RoutingOrder.GEOGRAPHY_FIRST, Weights(), 0.25)
    assert policy.startup_grace_s(made()) == 10.0


def test_an_admission_policy_is_taken_as_it_is() -> None:
    pressure = {
        "enterThreshold": 0.9,
        "exitThreshold": 0.5,
        "failureThreshold": 1,
        "successThreshold": 2,
        "minimumStateDuration": "1s",
        "recoveryHoldDown": "3s",
    }
    found = policy.rules(made(admissionPolicy={"pressure": pressure, "missingMetrics": "excluded"})).admission
    assert found == HysteresisPolicy(0.9, 0.5, 1, 2, 1.0, 3.0, Admission.NONE)


def test_an_instantaneous_policy_has_no_memory() -> None:
    found = policy.rules(made(admissionPolicy={"mode": "instantaneous"})).admission
    assert (found.failures, found.successes, found.minimum_state_s, found.hold_down_s) == (1, 1, 0.0, 0.0)


@pytest.mark.parametrize(
    ("scoring", "expected"),
    [
        pytest.param(None, Weights(), id="none"),
        pytest.param({}, Weights(), id="an empty one"),
        pytest.param(
            {"weights": {"locality": 5, "cost": 0}}, Weights(locality=5, cost=0), id="weights of its own"
        ),
        pytest.param({"strategy": "queueDepth"}, PRESETS["queueDepth"], id="a preset"),
        pytest.param(
            {"strategy": "noMetrics", "weights": {"cost": 9}},
            PRESETS["noMetrics"],
            id="weights beside a preset",
        ),
    ],
)
def test_weights(scoring: dict[str, Any] | None, expected: Weights) -> None:
    assert policy.weights(made(scoringPolicy=scoring)) == expected


def test_order_and_dead_band() -> None:
    found = policy.preference(made(routingPolicy="scoreFirst", scoringPolicy={"deadBand": 0.5}))
    assert (found.order, found.dead_band) == (RoutingOrder.SCORE_FIRST, 0.5)


def test_spec_mistakes_are_reported() -> None:
    bad = read_network(
        network("n", gateway("a"), gateway("b"), gateway("a"), swim={"suspicionTimeout": "a while"})
    )
    assert list(policy.spec_warnings(bad, "grid-system")) == [
        "spec.swim.suspicionTimeout is not a valid duration",
        "spec.gatewayRefs[2] duplicates grid-system/a",
    ]


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        pytest.param(
            {"tls": {"caSecretRef": {"namespace": "ours", "name": "site-tls"}}}, [], id="the mounted Secret"
        ),
        pytest.param(
            {"tls": {"siteSecretRef": {"namespace": "ours", "name": "other"}}},
            ["spec.tls.siteSecretRef is ignored: the operator uses the Secret ours/site-tls"],
            id="another Secret",
        ),
        pytest.param(
            {"tls": {"caSecretRef": {"namespace": "theirs", "name": "site-tls"}}},
            ["spec.tls.caSecretRef is ignored: the operator uses the Secret ours/site-tls"],
            id="another namespace's",
        ),
        pytest.param(
            {"region": "us-east"},
            ["spec.region and spec.zone are ignored: set them on the gateway's GridSite"],
            id="a place for the network",
        ),
        pytest.param(
            {"budgetPolicy": {"tenants": [{"tenantId": "a", "capUsd": 1}]}},
            ["budgetPolicy is informational: set its mode to report or enforce to track spend"],
            id="a budget",
        ),
        pytest.param(
            {"gatewayRefs": [{**gateway("a"), "statusEndpoint": "https://127.0.0.1:99010/status"}]},
            ["spec.gatewayRefs[0].statusEndpoint must have the form https://host:port/path"],
            id="a port that is none",
        ),
        pytest.param(
            {"gatewayRefs": [{**gateway("a"), "maxAge": "300ms"}], "metricsRefreshInterval": "15ms"},
            [
                "spec.metricsRefreshInterval is below the minimum; using 100ms",
                "spec.gatewayRefs[0].maxAge is below the minimum; using 10s",
            ],
            id="units too small",
        ),
    ],
)
def test_unsupported_settings_are_reported(spec: dict[str, Any], said: list[str]) -> None:
    assert list(policy.spec_warnings(read_network(network("n", **spec)), "ours")) == said
