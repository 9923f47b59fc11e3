"""Provider phases from spec errors and probe results."""

import dataclasses
from dataclasses import replace
from typing import Any

import pytest

from grid.contract.overlay import Credential
from grid.crd.network import read_network
from grid.crd.provider import read_provider
from grid.crd.site import read_site
from grid.mesh.model import Drain
from grid.mesh.state_codec import is_publishable
from grid.reconcile.decide.providers import ProviderState, evaluate_provider
from grid.reconcile.observed_state import MetricsSample, ObservedState
from grid.reconcile.provider_settings import spec_warnings
from grid.scoring.health import HealthState, ProbeResult, ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from tests.grid.kit.resources import network, provider, site

NETWORKS = {"production": read_network(network())}
SITES = {
    "production": (
        read_site(site("here", labels={"gpu": "yes"})),
        read_site(site("there", labels={"gpu": "yes"})),
        read_site(site("edge", role="edge", labels={"gpu": "yes"})),
    )
}
SECRET = {"namespace": "grid-system", "name": "cred"}


def judged(world: ObservedState | None = None, **spec: Any) -> ProviderState:
    return evaluate_provider(
        read_provider(provider("sim", **spec)), NETWORKS, SITES, world or ObservedState(site="here")
    )


def probed(phase: ProviderPhase) -> ObservedState:
    return ObservedState(site="here", health={"sim": HealthState(phase, 0.0)})


@pytest.mark.parametrize(
    ("spec", "phase", "reason"),
    [
        pytest.param({}, ProviderPhase.AVAILABLE, "", id="nothing to probe"),
        pytest.param(
            {"gridNetworkRef": "other"}, ProviderPhase.PENDING, "NetworkMissing", id="no such network"
        ),
        pytest.param(
            {"siteSelector": {"matchLabels": {"gpu": "no"}}},
            ProviderPhase.PENDING,
            "NoMatchingSite",
            id="no site",
        ),
        pytest.param({"endpoint": ""}, ProviderPhase.UNAVAILABLE, "EndpointInvalid", id="no endpoint"),
        pytest.param(
            {"endpoint": "file:///etc"}, ProviderPhase.UNAVAILABLE, "EndpointInvalid", id="no http endpoint"
        ),
        pytest.param(
            {"endpoint": "http://["},
            ProviderPhase.UNAVAILABLE,
            "EndpointInvalid",
            id="an endpoint that is no URL",
        ),
        pytest.param(
            {"endpoint": "http://"}, ProviderPhase.UNAVAILABLE, "EndpointInvalid", id="an endpoint of no host"
        ),
        pytest.param({"models": []}, ProviderPhase.UNAVAILABLE, "ModelInvalid", id="no model"),
        pytest.param(
            {"models": [{"name": ""}]}, ProviderPhase.UNAVAILABLE, "ModelInvalid", id="a model without a name"
        ),
        pytest.param(
            {"models": [{"name": "a"}, {"name": "b\n"}]},
            ProviderPhase.UNAVAILABLE,
            "ModelInvalid",
            id="one bad name of two",
        ),
        pytest.param(
            {"routingClusterRef": "x" * 300}, ProviderPhase.UNAVAILABLE, "ClusterInvalid", id="a long cluster"
        ),
        pytest.param(
            {"auth": {"strategy": "mtls_only"}}, ProviderPhase.AVAILABLE, "", id="no credential needed"
        ),
        pytest.param(
            {"auth": {"strategy": "sigv4"}},
            ProviderPhase.UNAVAILABLE,
            "UnsupportedAuthStrategy",
            id="not ours to inject",
        ),
        pytest.param(
            {"auth": {"strategy": "sigv4", "manual": True}},
            ProviderPhase.AVAILABLE,
            "",
            id="injected by hand",
        ),
        pytest.param(
            {"auth": {"strategy": "bearer_token"}},
            ProviderPhase.UNAVAILABLE,
            "CredentialSecretRefInvalid",
            id="no reference to a credential",
        ),
        pytest.param(
            {"auth": {"strategy": "bearer_token", "secretRef": {"namespace": " ", "name": "c"}}},
            ProviderPhase.UNAVAILABLE,
            "CredentialSecretRefInvalid",
            id="a blank reference",
        ),
        pytest.param(
            {"auth": {"strategy": "bearer_token", "secretRef": SECRET}},
            ProviderPhase.AVAILABLE,
            "",
            id="a credential",
        ),
        pytest.param({"healthCheck": {}}, ProviderPhase.PENDING, "AwaitingProbe", id="not probed yet"),
        pytest.param({"metricsConfig": {}}, ProviderPhase.PENDING, "AwaitingProbe", id="not scraped yet"),
    ],
)
def test_provider_spec_validation(spec: dict[str, Any], phase: ProviderPhase, reason: str) -> None:
    found = judged(**spec)
    assert (found.phase, found.reason) == (phase, reason)
    assert bool(found.message) == bool(reason)


@pytest.mark.parametrize(
    ("health", "reason"),
    [
        pytest.param(ProviderPhase.PENDING, "AwaitingProbe", id="too few probes"),
        pytest.param(ProviderPhase.AVAILABLE, "", id="healthy"),
        pytest.param(ProviderPhase.DEGRADED, "HealthCheckError", id="errors"),
        pytest.param(ProviderPhase.UNAVAILABLE, "HealthCheckFailed", id="no answers"),
    ],
)
def test_a_valid_provider_takes_its_phase_from_probes(health: ProviderPhase, reason: str) -> None:
    found = judged(probed(health), healthCheck={})
    assert (found.phase, found.reason) == (health, reason)
    assert [each.phase for each in found.capacities] == [health]


def test_a_provider_whose_certificate_is_not_trusted_says_so() -> None:
    seen = HealthState(ProviderPhase.UNAVAILABLE, 0.0, last=ProbeResult.UNTRUSTED)
    found = judged(dataclasses.replace(ObservedState(site="here"), health={"sim": seen}), healthCheck={})
    assert (found.reason, found.message) == (
        "HealthCheckFailed",
        "TLS handshake failed: the provider's certificate is untrusted, or it does not serve TLS",
    )


def test_a_terminating_provider_offers_nothing() -> None:
    document = provider("sim")
    document["metadata"] |= {"deletionTimestamp": "2026-07-25T12:00:00Z", "finalizers": ["a.example/hold"]}
    found = evaluate_provider(read_provider(document), NETWORKS, SITES, ObservedState(site="here"))
    assert (found.phase, found.reason, found.capacities) == (ProviderPhase.UNAVAILABLE, "BeingDeleted", ())
    assert found.message == "deletion is waiting for finalizers: a.example/hold"


def test_an_invalid_provider_is_published_as_unavailable_even_if_healthy() -> None:
    models = [{"name": "good"}, {"name": "bad\n"}]
    (found,) = judged(probed(ProviderPhase.AVAILABLE), healthCheck={}, models=models).capacities
    assert (found.models, found.phase, found.has_invalid_settings) == (
        ("good",),
        ProviderPhase.UNAVAILABLE,
        True,
    )
    assert is_publishable(found)


def test_a_selector_finds_sites_that_provide() -> None:
    found = judged(siteSelector={"matchLabels": {"gpu": "yes"}})
    assert found.sites == ("here", "there")
    assert [each.cluster for each in found.capacities] == ["gateway-here", "gateway-there"]


def test_a_capacity_holds_what_was_declared_and_measured() -> None:
    reading = MetricsSample(7, 100.0, Signals(queue=0.5))
    world = ObservedState(site="here", readings={"sim": reading})
    (found,) = judged(
        world,
        backendKind="api_provider",
        routingClusterRef=" way ",
        cost={"perMillionInputTokens": 20.0},
        accessPolicy={"siteSelector": {"matchLabels": {"b": "2", "a": "1"}}},
        trafficPolicy={"drain": "existingOnly"},
        metricsConfig={"staleMetricsSeconds": 5},
        auth={"strategy": "bearer_token", "secretRef": SECRET},
    ).capacities
    assert (found.category, found.cluster, found.drain) == (
        BackendKind.API_PROVIDER,
        "way",
        Drain.EXISTING_ONLY,
    )
    assert found.access == (("a", "1"), ("b", "2"))
    assert (found.measured, found.reading, found.at, found.fresh_for_s) == (True, 7, 100.0, 5.0)
    assert found.signals == Signals(queue=0.5, cost_usd_per_1k=0.02)
    assert found.credential == Credential("bearer_token", "grid-system", "cred", "token")


def test_an_unmeasured_provider_is_not_stale() -> None:
    (found,) = judged(metricsConfig={}).capacities
    assert (found.reading, found.fresh_for_s) == (None, float("inf"))
    (timed,) = judged(
        dataclasses.replace(ObservedState(site="here"), readings={"sim": MetricsSample(1, 1.0, Signals())}),
        metricsConfig={},
    ).capacities
    assert timed.fresh_for_s == 30.0


@pytest.mark.parametrize(
    ("generation", "phase"),
    [
        pytest.param(1, ProviderPhase.DEGRADED, id="what was found of this declaration stands"),
        pytest.param(2, ProviderPhase.PENDING, id="another declaration is not known yet"),
    ],
)
def test_provider_state_before_the_first_probe_of_a_new_operator(
    generation: int, phase: ProviderPhase
) -> None:
    status = {"phase": "Degraded", "observedGeneration": 1}
    assert judged(healthCheck={}, status=status, generation=generation).phase is phase
    assert (
        judged(probed(ProviderPhase.PENDING), healthCheck={}, status=status, generation=generation).phase
        is phase
    )
    assert (
        judged(probed(ProviderPhase.AVAILABLE), healthCheck={}, status=status).phase
        is ProviderPhase.AVAILABLE
    )


def test_unsupported_provider_settings_are_reported() -> None:
    asked = provider("p", healthCheck={"interval": "often"}, metricsConfig={"timeout": "5"})
    assert list(spec_warnings(read_provider(asked))) == [
        "healthCheck.interval is not a valid duration",
        "metricsConfig.timeout is not a valid duration",
    ]
    assert list(spec_warnings(read_provider(provider("p", healthCheck={}, metricsConfig={})))) == []


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        pytest.param({"backendKind": "cloud_managed"}, [], id="a known kind"),
        pytest.param(
            {"backendKind": "Local"},
            [
                "backendKind is not local, remote, cloud_managed or api_provider, so the provider counts as outside the grid"
            ],
            id="a kind by another name",
        ),
        pytest.param(
            {"healthCheck": {"endpoint": "10.0.0.1:8000"}},
            [
                "healthCheck.endpoint is not an http or https URL",
            ],
            id="addresses without a scheme",
        ),
        pytest.param(
            {"healthCheck": {"interval": "5ms"}},
            ["healthCheck.interval is below the minimum; using 100ms"],
            id="a unit too small",
        ),
    ],
)
def test_likely_spec_mistakes_are_reported(spec: dict[str, Any], said: list[str]) -> None:
    assert list(spec_warnings(read_provider(provider("p", **spec)))) == said


def test_duplicate_models_are_merged() -> None:
    (found,) = judged(models=[{"name": "m"}, {"name": "m"}]).capacities
    assert found.models == ("m",)


MOUNTED = {"namespace": "grid-system", "name": "site-tls"}
HTTPS = {"endpoint": "https://sim:8000"}


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        pytest.param(
            {**HTTPS, "healthCheck": {"tls": {"caSecretRef": MOUNTED}}}, "AwaitingProbe", id="our own CA"
        ),
        pytest.param(
            {
                **HTTPS,
                "metricsConfig": {
                    "tls": {
                        "caSecretRef": {**MOUNTED, "key": "ca.crt"},
                        "clientCertificateSecretRef": MOUNTED,
                    }
                },
            },
            "AwaitingProbe",
            id="our own CA, and our own certificate",
        ),
        pytest.param(
            {**HTTPS, "healthCheck": {"tls": {"caSecretRef": SECRET}}},
            "HealthCheckTlsSecretMissing",
            id="another Secret's CA",
        ),
        pytest.param(
            {
                **HTTPS,
                "healthCheck": {"tls": {"caSecretRef": MOUNTED, "clientCertificateSecretRef": SECRET}},
            },
            "HealthCheckTlsSecretMissing",
            id="another Secret's certificate",
        ),
        pytest.param(
            {"healthCheck": {"tls": {"caSecretRef": MOUNTED}}},
            "HealthCheckTlsWithoutHttps",
            id="in the clear",
        ),
    ],
)
def test_a_probe_gets_the_tls_it_asks_for_or_is_not_made(spec: dict[str, Any], reason: str) -> None:
    found = judged(**spec)
    assert (found.reason, found.phase is ProviderPhase.UNAVAILABLE) == (reason, reason != "AwaitingProbe")
    assert found.is_usable is (found.phase is not ProviderPhase.UNAVAILABLE)


@pytest.mark.parametrize(
    ("metrics", "reason"),
    [
        ({"tls": {"caSecretRef": {**MOUNTED, "key": "tls.key"}}}, "MetricsTlsSecretMissing"),
        ({"metricsEndpoint": "http://m:9", "tls": {"caSecretRef": MOUNTED}}, "MetricsTlsWithoutHttps"),
        ({"metricsEndpoint": "sim:9090"}, "MetricsEndpointInvalid"),
        ({"bearerTokenSecretRef": SECRET}, "MetricsTokenSecretMissing"),
    ],
)
def test_a_provider_with_unusable_metrics_settings_serves_without_them(metrics, reason) -> None:
    found = judged(**HTTPS, metricsConfig=metrics)
    assert (found.phase, found.metrics_error.reason) == (ProviderPhase.AVAILABLE, reason)
    assert not found.capacities[0].measured


@pytest.mark.parametrize("auth", [{"strategy": "bearer_token"}, {"strategy": "api_key", "manual": True}])
@pytest.mark.parametrize("field", ["namespace", "name", "key"])
@pytest.mark.parametrize("value", ["token\n", "x" * 257], ids=["newline", "too long"])
def test_a_secret_reference_that_gateways_would_reject_is_not_offered(auth, field, value) -> None:
    state = judged(auth={**auth, "secretRef": {**SECRET, field: value}})
    assert (state.reason, state.is_usable) == ("CredentialSecretRefInvalid", False)
    assert state.capacities[0].credential is None


@pytest.mark.parametrize(
    ("interval", "stale", "fresh_for_s", "warnings"),
    [("15s", None, 30, 0), ("60s", None, 120, 0), ("60s", 45, 45, 1)],
)
def test_freshness_follows_the_scrape_interval(interval, stale, fresh_for_s, warnings) -> None:
    networks = {"production": read_network(network(metricsRefreshInterval=interval))}
    observed = ObservedState(site="here", readings={"sim": MetricsSample(1, 0.0, Signals())})
    resource = read_provider(provider("sim", metricsConfig={"staleMetricsSeconds": stale}))
    state = evaluate_provider(resource, networks, SITES, observed)
    assert (state.capacities[0].fresh_for_s, len(state.warnings)) == (fresh_for_s, warnings)


def test_unhealthy_metrics_override_a_passing_health_check() -> None:
    observed = replace(probed(ProviderPhase.AVAILABLE), reported_unhealthy=frozenset({"sim"}))
    assert judged(observed, healthCheck={}, metricsConfig={}).phase is ProviderPhase.DEGRADED
