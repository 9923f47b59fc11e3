"""Overlays and statuses reflect what a gateway can reach, in each of a site's networks."""

from dataclasses import replace

import pytest

from grid.contract.instants import write_instant
from grid.contract.status import Coverage, Covered, GatewayStatus, Loaded
from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.model import Drain, Membership, MeshStatus, SiteMember
from grid.reconcile.actions import WriteStatus
from grid.reconcile.observed_state import SiteProbe, TlsResult
from grid.scoring.health import HealthState, ProviderPhase
from grid.scoring.signals import BackendKind
from tests.grid.kit.observed_states import NOW, VERIFIED, capacity, lab, provider_site, settle, with_provider
from tests.grid.kit.resources import gateway, network, provider, site

EAST, WEST, EDGE = "provider-east", "provider-west", "edge-us-east"
FAILING = HealthState(ProviderPhase.UNAVAILABLE, NOW, failures=3)


def overlay(world, name=EDGE, net="production"):
    return next(each.overlay for each in world.stored if (each.network, each.gateway) == (net, name))


def clusters(*where):
    return sorted(candidate.cluster for candidate in overlay(*where).candidates)


def site_status(world, name):
    return next(each.status for each in world.sites if each.metadata.name == name)


@pytest.mark.parametrize(
    ("probe", "down"),
    [
        (VERIFIED, False),
        (SiteProbe(TlsResult.CONNECTION_FAILED, VERIFIED.health), False),
        (SiteProbe(TlsResult.CONNECTION_FAILED, FAILING), True),
        (SiteProbe(TlsResult.CONNECT_TIMEOUT, FAILING, ever_connected=True), True),
        (SiteProbe(TlsResult.CONNECT_TIMEOUT, FAILING), False),
        (SiteProbe(TlsResult.TRUST_MATERIAL_MISSING, FAILING), False),
    ],
)
def test_a_dead_local_gateway_withdraws_local_providers_from_other_sites_only(probe, down):
    networks = (read_network(network("production", gateway(EDGE), gateway(EAST))),)
    world = with_provider(lab(site=EAST, networks=networks), provider(routingClusterRef="own"))
    for probes in ({EAST: probe}, {}):  # the second round is a restart
        world, _ = settle(replace(world, site_probes=probes))
        assert clusters(world, EDGE) == ([] if down else ["own"])
        assert clusters(world, EAST) == ["own"]
        assert site_status(world, EAST).reason == ("GatewayUnreachable" if down else "IdentityVerified")
    world, _ = settle(replace(world, site_probes={EAST: VERIFIED}))
    assert clusters(world, EDGE) == ["own"]


@pytest.mark.parametrize(
    ("changes", "listed"),
    [
        ({}, False),
        ({"phase": ProviderPhase.UNAVAILABLE}, True),
        ({"drain": Drain.ALL}, True),
        ({"at": NOW - 9999}, True),
        ({"phase": ProviderPhase.UNAVAILABLE, "access": (("team", "other"),)}, False),
    ],
)
def test_a_model_that_is_down_is_listed_until_its_provider_is_deleted(changes, listed):
    world, decision = settle(lab(capacity(EAST), capacity(WEST, models=("rare",), **changes)))
    assert overlay(world).unavailable_models == ({"rare"} if listed else set())
    world, _ = settle(replace(world, capacities=world.capacities[:1]), decision.memory, NOW + 1)
    assert not overlay(world).unavailable_models

    world, _ = settle(lab(capacity(EAST, models=("m",)), capacity(WEST, models=("m",), **changes)))
    assert [model for model, *_ in overlay(world).unavailable_routes] == (["m"] if listed else [])


def test_unavailable_models_cannot_overflow_the_configmap():
    models = tuple(f"{number:0256}" for number in range(5000))
    world, _ = settle(lab(capacity(models=models, drain=Drain.ALL)))
    assert 30_000 < len(world.stored[0].text) < 33_000


@pytest.mark.parametrize("west_in_production", [Membership.ALIVE, Membership.LEFT])
def test_each_network_of_a_site_has_its_own_providers(west_in_production):
    remote = [capacity(name, network="two", cluster=f"{name}-two") for name in (EAST, WEST)]
    sites = (
        site("home"),
        provider_site(EAST, "us"),
        provider_site(WEST, "eu", additionalNetworkRefs=["two"]),
    )
    members = {
        (net, name): SiteMember(Membership.ALIVE, NOW)
        for net in ("production", "two")
        for name in (EAST, WEST)
    }
    world = lab(
        capacity(EAST),
        *remote,
        site="home",
        sites=tuple(map(read_site, sites)),
        networks=tuple(read_network(network(name, gateway("home"))) for name in ("production", "two")),
        members=members | {("production", WEST): SiteMember(west_in_production, NOW)},
    )
    local = provider("a", routingClusterRef="a"), provider("b", routingClusterRef="b", gridNetworkRef="two")
    world, _ = settle(with_provider(world, *local))
    assert clusters(world, "home") == ["a", "gateway-provider-east"]
    assert clusters(world, "home", "two") == ["b", "provider-west-two"]


@pytest.mark.parametrize(
    ("configured", "expected"),
    [
        (2, ("Serving", "")),
        (1, ("Accepted", "ClustersNotConfigured")),
        (0, ("Accepted", "ClustersNotConfigured")),
    ],
)
def test_an_overlay_is_serving_only_if_the_gateway_has_all_its_clusters(configured, expected):
    world, decision = settle(lab())
    times = dict.fromkeys(("generated_at", "valid_until", "accepted_at"), NOW)
    loaded = Loaded(revision=1, label="1", digest=overlay(world).digest, candidates=2, **times)
    report = GatewayStatus(
        network="production",
        gateway=EDGE,
        site=EDGE,
        ready=True,
        not_ready=(),
        draining=False,
        accepted=loaded,
        serving=loaded,
        age_s=0,
        rejections=0,
        last_rejection=None,
        coverage=Coverage(routes=1, open=1, missing=0),
        covered=(Covered(kind="inference_model", name="shared-model", candidates=configured, open=0),),
    )
    world, _ = settle(replace(world, gateways={("grid-system", EDGE): report}), decision.memory, NOW + 5)
    status = world.networks[0].status.overlay_status[0]
    assert (status.phase, status.reason) == expected
    assert status.rendered_at == write_instant(NOW)


def test_last_probe_time_is_refreshed_every_ten_minutes():
    world, memory, written = lab(), None, []
    for second in range(0, 1500, 50):
        probes = {EAST: replace(VERIFIED, at=NOW + second - 1)}
        world, decision = settle(replace(world, site_probes=probes), memory, NOW + second)
        memory = decision.memory
        writes = [each for each in decision.actions if isinstance(each, WriteStatus) and each.name == EAST]
        written += [each.status["lastProbeTime"] for each in writes]
    assert written == [write_instant(NOW + second - 1) for second in (0, 600, 1200)]


def test_a_provider_that_does_not_fit_in_gossip_says_so():
    mesh = MeshStatus(running=True, reason="Running", omitted=frozenset({"big"}))
    world, _ = settle(with_provider(lab(meshes={"production": mesh}), provider("big"), provider("small")))
    big, small = (next(c for c in p.status.conditions if c.type == "SpecHonoured") for p in world.providers)
    assert (big.status, small.status) == ("False", "True")
    assert "1 MiB" in big.message


@pytest.mark.parametrize(
    ("own", "other", "is_listed"),
    [
        pytest.param({}, BackendKind.API_PROVIDER, True, id="only a paid API is open"),
        pytest.param({}, BackendKind.LOCAL, False, id="another server is open"),
        pytest.param({"phase": ProviderPhase.AVAILABLE}, BackendKind.API_PROVIDER, False, id="it has passed"),
        pytest.param({"phase": ProviderPhase.DEGRADED}, BackendKind.API_PROVIDER, False, id="it has failed"),
        pytest.param({"drain": Drain.EXISTING_ONLY}, BackendKind.API_PROVIDER, False, id="it is drained"),
    ],
)
def test_a_model_is_listed_while_its_server_awaits_the_first_checks(own, other, is_listed):
    pending = capacity(EAST, models=("m",), **{"phase": ProviderPhase.PENDING, **own})
    world, _ = settle(lab(pending, capacity(WEST, models=("m",), category=other)))
    assert overlay(world).unchecked_models == ({"m"} if is_listed else set())
