"""Residency, external egress and network isolation, from the resources to the overlays and routes."""

import json
from dataclasses import replace

import pytest

from grid.contract.names import LABEL_AUTO_DISCOVERED
from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.gossip import GossipPublisher
from tests.grid.kit.gossiped_providers import publish, receive
from tests.grid.kit.observed_states import NOW, lab, provider_site, settle, with_provider
from tests.grid.kit.resources import gateway, network, provider, site

pytestmark = pytest.mark.slow

EAST, EDGE = "provider-east", "edge-us-east"
EU = {"sovereigntyZone": "eu"}
API = {"backendKind": "api_provider"}
ROUTED = {"providerGateway": {"name": "provider-gateway", "namespace": "grid-system"}}


def east(*providers, networks=("production",)):
    """Reconcile the provider's cluster, which is in zone eu."""
    world = lab(
        site=EAST,
        sites=(read_site(provider_site(EAST, "eu-west", **EU)),),
        networks=tuple(read_network(network(name, **ROUTED)) for name in networks),
    )
    return settle(with_provider(world, *providers))


def control(*providers, edge=None, **ref):
    """Return the control cluster, which has heard of the *providers* in provider-east."""
    heard = receive(publish(GossipPublisher(EAST), east(*providers)[1].published))
    sites = provider_site(EAST, "eu-west", **EU), edge or site(EDGE, "eu-west", "edge", **EU)
    networks = (read_network(network("production", gateway(**ref))),)
    return lab(*heard, sites=tuple(map(read_site, sites)), networks=networks)


def candidates(world):
    return settle(world)[0].stored[0].overlay.candidates


def complaint(resource, kind):
    return next(each.message for each in resource.status.conditions if each.type == kind)


@pytest.mark.parametrize("kind", ["api_provider", "cloud_managed", "api-provider"])
@pytest.mark.parametrize(
    ("stated", "in_zone", "region"),
    [
        pytest.param({}, False, "", id="nothing"),
        pytest.param({"region": "eu-west", **EU}, True, "eu-west", id="the place of its site"),
        pytest.param({"region": "us-east", "sovereigntyZone": "us"}, False, "", id="another place"),
    ],
)
def test_an_external_provider_is_only_where_it_and_its_site_both_are(kind, stated, in_zone, region):
    vendor = provider(backendKind=kind, **stated)
    assert bool(candidates(control(vendor))) is in_zone
    assert not candidates(control(vendor, edge=site(EDGE, role="edge", sovereigntyZone="us")))
    (found,) = candidates(control(vendor, edge=site(EDGE, role="edge")))
    assert (found.region, found.external) == (region, True)


@pytest.mark.parametrize(
    ("spec", "warning"),
    [(EU, "set them on its site"), (API | {"region": "us"}, "region is ignored"), (API | EU, "")],
)
def test_a_stated_place_that_does_not_count_is_reported(spec, warning):
    message = complaint(east(provider(**spec))[0].providers[0], "SpecHonoured")
    assert (warning in message, bool(message)) == (True, bool(warning))


@pytest.mark.parametrize(("egress", "models"), [(None, "ab"), ("Allow", "ab"), ("Deny", "a")])
def test_a_gateway_without_external_egress_does_not_learn_of_an_api(egress, models):
    world = control(provider("own", "a"), provider("vendor", "b", **API, **EU), externalEgress=egress)
    overlay = settle(world)[0].stored[0].overlay
    assert ([each.name for each in overlay.candidates], overlay.unavailable_models) == (list(models), set())


@pytest.mark.parametrize("spec", [API, {"accessPolicy": {"siteSelector": {"matchLabels": {"team": "x"}}}}])
def test_a_shared_candidate_has_the_constraints_of_all_its_providers(spec):
    other = provider("other", "shared", routingClusterRef=f"gateway-{EAST}", **spec)
    providers = provider("own", "shared", "alone"), other
    assert [each.name for each in candidates(control(*providers))] == ["alone"]
    warning = complaint(east(*providers)[0].providers[0], "SpecHonoured")
    assert "for shared with other" in warning
    assert ("at one price" in warning) == (spec is API)


@pytest.mark.parametrize(
    ("edge", "ref", "advice"),
    [
        (None, {"localSiteName": "egde"}, "GridSite egde does not exist; create it or correct localSiteName"),
        (None, {"localSiteName": None}, "correct localSiteName"),
        (site(EDGE, role="edge", gridNetworkRef="other", **EU), {}, "additionalNetworkRefs"),
        (site(EDGE, role="edge", labels={LABEL_AUTO_DISCOVERED: "true"}), {}, "set one, or pin the site"),
    ],
    ids=["misspelt", "not named", "in another network", "deleted and discovered again"],
)
def test_a_gateway_of_unknown_zone_gets_nothing_and_says_what_to_fix(edge, ref, advice):
    world, _ = settle(control(provider(), edge=edge, consumerConfig={"enabled": True}, **ref))
    assert not world.stored[0].overlay.candidates
    assert [each.clusters for each in world.topologies.values()] == [{}]
    for kind in ("ConsumerSitesKnown", "Ready"):
        assert advice in complaint(world.networks[0], kind)


def test_deleting_the_only_site_with_a_zone_opens_nothing():
    world = lab()
    world, _ = settle(replace(world, sites=tuple(s for s in world.sites if s.metadata.name != EDGE)))
    assert {each.gateway: len(each.overlay.candidates) for each in world.stored} == {
        EDGE: 0,
        "edge-eu-west": 2,
    }


def test_a_restarted_operator_keeps_the_marks_of_stored_candidates():
    providers = provider("own", "a"), provider("vendor", "b", backendKind="cloud_managed")
    world, _ = settle(control(*providers, edge=site(EDGE, role="edge")))
    restarted = replace(world, capacities=(), members={}, settled=False, started_at=NOW)
    assert settle(restarted)[0].stored[0].text == world.stored[0].text
    denied = (read_network(network("production", gateway(externalEgress="Deny"))),)
    assert [each.name for each in candidates(replace(restarted, networks=denied))] == ["a"]


def test_routes_stay_with_their_grid_once_the_site_has_had_a_second_network():
    alone, both = east(provider())[0], east(provider(), networks=("production", "research"))[0]
    left = settle(replace(both, networks=alone.networks))[0]
    routes = [each.topologies["grid-system", "grid-routes-production"] for each in (alone, both, left)]
    assert [json.loads(each.data["topology.json"]).get("grid_id") for each in routes] == [
        None,
        *["production"] * 2,
    ]


def test_a_candidate_of_two_networks_is_reported_and_matches_no_route_of_an_older_gateway():
    names = ("blue", "red")
    world, _ = east(*(provider(n, "shared", f"only-{n}", gridNetworkRef=n) for n in names), networks=names)
    for name, other, found in zip(names, reversed(names), world.providers, strict=True):
        stored = json.loads(world.topologies["grid-system", f"grid-routes-{name}"].data["topology.json"])
        scopes = {each["model"]: each["candidate_id"].partition("sha256:")[0] for each in stored["routes"]}
        assert (stored["grid_id"], scopes) == (name, {"shared": f"{name}/", f"only-{name}": ""})
        assert f"in network {other}" in complaint(found, "SpecHonoured")
