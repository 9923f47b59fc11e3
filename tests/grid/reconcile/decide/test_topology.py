"""The clusters and provider routes that the operator renders for gateways."""

import json
from dataclasses import replace

import msgspec
import pytest

from grid.contract.digest import stable_id
from grid.contract.names import api_cluster
from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.model import Drain
from grid.mesh.state_codec import decode_capacities, encode_capacities
from grid.reconcile.actions import WriteOverlay, WriteTopology
from grid.reconcile.observed_state import TlsResult
from tests.grid.kit.observed_states import VERIFIED, capacity, lab, provider_site, settle, with_provider
from tests.grid.kit.resources import gateway, network, provider, site
from tests.kit.topologies import backend, credential, hop, route

ON = {"enabled": True}
CONSUMER, ROUTES = "praxis-consumer-config", "grid-routes-production"
EAST, WEST = "provider-east", "provider-west"
SECRET = {"name": "keys", "namespace": "grid-system"}
BEARER = {"strategy": "bearer_token", "secretRef": SECRET}


def with_gateways(world, *gateways):
    return replace(world, networks=(read_network(network("production", *gateways)),))


def consumer(*capacities, **config):
    return with_gateways(lab(*capacities), gateway(consumerConfig=ON | config))


def provider_cluster(*providers):
    spec = {"providerGateway": {"name": "provider-gateway", "namespace": "grid-system"}}
    return with_provider(lab(capacity(WEST), spec=spec, site=EAST), *providers)


def with_sites(world, *documents):
    sites = {each.metadata.name: each for each in (*world.sites, *map(read_site, documents))}
    return replace(world, sites=tuple(sites.values()))


def stored(world, name=CONSUMER):
    return json.loads(world.topologies["grid-system", name].data["topology.json"])


def sites(world):
    return {cluster["name"]: cluster.get("site") for cluster in stored(world)["clusters"]}


def reasons(world):
    return [each.reason or each.phase for each in world.networks[0].status.consumer_config_status]


def test_active_sites_become_mutual_tls_clusters():
    world, _ = settle(consumer())
    assert stored(world)["clusters"] == [hop(f"gateway-{s}", s, f"{s}:8443") for s in (EAST, WEST)]
    assert reasons(world) == ["Rendered"]


def test_a_site_with_the_wrong_certificate_is_removed():
    world, first = settle(consumer())
    probes = {EAST: VERIFIED, WEST: replace(VERIFIED, found=TlsResult.PIN_MISMATCH)}
    world, _ = settle(replace(world, site_probes=probes), first.memory)
    assert list(sites(world).values()) == [EAST]


def test_neither_a_drain_nor_an_operator_restart_rewrites_it():
    world, first = settle(consumer())
    _, drained = settle(replace(world, capacities=(capacity(drain=Drain.ALL), capacity(WEST))), first.memory)
    restarted = replace(world, capacities=(), members={}, site_probes={}, settled=False, started_at=2e9)
    for decision in (drained, settle(restarted)[1]):
        assert not [action for action in decision.actions if isinstance(action, WriteTopology)]


def test_the_local_site_takes_its_sni_from_its_certificate():
    world = with_provider(replace(consumer(), site=EAST, server_name="east.example"), provider())
    world, _ = settle(with_sites(world, site(EAST, gatewayEndpoint={"address": "10.0.0.1:8443"})))
    assert stored(world)["clusters"][0]["sni"] == "east.example"


def test_sites_outside_the_sovereignty_zone_are_left_out():
    zone = {"sovereigntyZone": "us"}
    inside = site("edge-us-east", role="edge", **zone), provider_site(EAST, "us-east", **zone)
    assert list(sites(settle(with_sites(consumer(), *inside))[0]).values()) == [EAST]


@pytest.mark.parametrize("name", [f"gateway-{WEST}", "pool"])
def test_a_site_cannot_take_over_the_cluster_of_another(name):
    west = capacity(WEST, cluster=name)
    world, first = settle(consumer(west))
    world, _ = settle(replace(world, capacities=(capacity(cluster=name), west)), first.memory)
    assert (sites(world), reasons(world)) == ({name: WEST}, ["ClusterNameConflict"])


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({}, "MissingTransport"),
        ({"transport": {"mode": "mutual_tls"}}, "MissingSni"),
        ({"transport": {"mode": "plaintext", "sni": "a"}}, "PlaintextWithSni"),
        ({"transport": {"mode": "plaintext"}, "address": "http://a"}, "ConsumerConfigRenderFailed"),
    ],
)
def test_a_bad_cluster_endpoint_affects_only_itself(fields, reason):
    world, _ = settle(consumer(clusterEndpoints=[{"cluster": f"gateway-{WEST}", "address": "a:1", **fields}]))
    assert (list(sites(world).values()), reasons(world)) == ([EAST], [reason])


def test_a_plaintext_endpoint_is_a_backend_with_its_providers_credential():
    endpoint = {"cluster": "direct", "address": "127.0.0.1:8000", "transport": {"mode": "plaintext"}}
    world = with_provider(
        consumer(clusterEndpoints=[endpoint]), provider(routingClusterRef="direct", auth=BEARER)
    )
    assert stored(settle(world)[0])["clusters"][0] == backend("direct", credential=credential())


@pytest.mark.parametrize("fields", [{}, {"profile": "workload"}, {"consumerConfig": ON}])
def test_overlay_writes_refresh_the_pods_of_gateways_that_may_mount_them(fields):
    actions = settle(with_gateways(lab(), gateway(**fields)))[1].actions
    assert [each.projected for each in actions if isinstance(each, WriteOverlay)] == [bool(fields)]


def test_a_contested_configmap_stays_with_its_gateway():
    world, _ = settle(consumer())
    both = gateway("edge-eu-west", consumerConfig=ON), gateway(consumerConfig=ON)
    world, _ = settle(with_gateways(world, *both))
    assert (stored(world)["gateway"], reasons(world)) == ("edge-us-east", ["ConsumerConfigError", "Rendered"])


def test_it_is_deleted_when_disabled_but_not_when_the_network_is_unreadable():
    world, _ = settle(consumer())
    assert settle(replace(world, networks=(), unreadable={"GridNetwork production": ("x",)}))[0].topologies
    world, _ = settle(with_gateways(world, gateway(consumerConfig={})))
    assert (world.topologies, reasons(world)) == ({}, ["ConsumerConfigDisabled"])


@pytest.mark.parametrize(("profile", "has_config"), [("workload", True), ("external", False)])
def test_only_a_workload_gateway_gets_a_listener_without_authentication(profile, has_config):
    ref = gateway(profile=profile, consumerConfig=ON | {"listenerPort": 8123})
    data = settle(with_gateways(lab(), ref))[0].topologies["grid-system", CONSUMER].data
    assert (":8123" in data.get("praxis.yaml", "")) is has_config


@pytest.mark.parametrize(
    ("endpoint", "auth", "expected"),
    [
        ("http://vllm", None, {"address": "vllm:80"}),
        ("http://[fd00::1]:8000/v1/", BEARER, {"address": "[fd00::1]:8000", "credential": credential()}),
        ("http://a:1", BEARER | {"manual": True}, {"address": "a:1"}),
        ("https://a:1", {"strategy": "mtls_only"}, {"address": "a:1", "transport": "mutual_tls", "sni": "a"}),
        (
            "https://api.test/openai/v1",
            {"strategy": "api_key", "header": "api-key", "secretRef": SECRET},
            {"address": "api.test:443", "transport": "tls", "sni": "api.test", "base_path": "/openai"}
            | {"credential": credential(strategy="api_key", header="api-key")},
        ),
    ],
)
def test_a_provider_becomes_a_backend_with_a_route_per_model(endpoint, auth, expected):
    found = stored(settle(provider_cluster(provider("a", "m", "n", endpoint=endpoint, auth=auth)))[0], ROUTES)
    assert found["clusters"] == [backend(**expected)]
    routes = [route(EAST, f"gateway-{EAST}", "backend-a", model) for model in "mn"]
    assert sorted(found["routes"], key=lambda each: each["model"]) == routes


@pytest.mark.parametrize(
    "spec",
    [
        {"endpoint": "http://user:canary@a"},
        {"endpoint": "http://a?key=canary"},
        {"endpoint": "https://[fd00::1]"},
        {"auth": BEARER | {"secretRef": SECRET | {"key": "../tls.key"}}},
        {"auth": BEARER | {"secretRef": SECRET | {"namespace": "other"}}},
    ],
)
def test_a_bad_provider_affects_only_itself(spec):
    world, decision = settle(provider_cluster(provider("a", "m", **spec), provider("b")))
    assert [each["cluster"] for each in stored(world, ROUTES)["routes"]] == ["backend-b"]
    assert "backend-a" in world.networks[0].status.consumer_config_status[0].message
    assert "canary" not in repr(decision.actions)


@pytest.mark.parametrize(
    "spec",
    [
        {"trafficPolicy": {"drain": "all"}},
        {"backendKind": "api_provider"},
        {"accessPolicy": {"siteSelector": {"matchLabels": {"team": "x"}}}},
    ],
)
def test_a_shared_candidate_goes_to_the_open_owned_unrestricted_provider(spec):
    shared = {"routingClusterRef": f"gateway-{EAST}"}
    world, _ = settle(provider_cluster(provider("a", **spec, **shared), provider("b", **shared)))
    assert [each["cluster"] for each in stored(world, ROUTES)["routes"]] == ["backend-b"]


@pytest.mark.parametrize(
    ("given", "spread"), [({}, "round_robin"), ({"spread": "least_request"}, "least_request")]
)
def test_a_workload_gateway_may_be_old_unless_it_asks_for_least_request(given, spread):
    ref = gateway(profile="workload", consumerConfig=ON | given)
    data = settle(with_gateways(lab(), ref))[0].topologies["grid-system", CONSUMER].data
    assert f'"spread": "{spread}"' in data["praxis.yaml"]


def offered(world):
    return {each.site: each.region for each in world.stored[0].overlay.candidates}


@pytest.mark.parametrize("name", [f"gateway-{WEST}", "pool"])
def test_the_overlay_lists_only_the_site_to_which_a_name_leads(name):
    west = capacity(WEST, cluster=name)
    world, first = settle(consumer(west))
    world, _ = settle(replace(world, capacities=(capacity(cluster=name), west)), first.memory)
    assert offered(world) == {WEST: "eu-west"}


@pytest.mark.parametrize("is_explicit", [False, True], ids=["written by hand", "in clusterEndpoints"])
def test_a_shared_name_with_an_unknown_destination_promises_no_region(is_explicit):
    both = capacity(cluster="pool"), capacity(WEST, cluster="pool")
    endpoint = {"cluster": "pool", "address": "a:1", "transport": {"mode": "mutual_tls", "sni": "a"}}
    world, _ = settle(consumer(*both, clusterEndpoints=[endpoint]) if is_explicit else lab(*both))
    assert offered(world) == {EAST: "", WEST: ""}


def test_a_restricted_backend_names_its_callers_without_admitting_them():
    policy = {"siteSelector": {"matchLabels": {"team": "x"}}}
    world = provider_cluster(provider("a", "m", accessPolicy=policy), provider("b", "n"))
    assert stored(settle(world)[0], ROUTES)["clusters"][0]["allowed_sites"] == []
    found = stored(settle(with_sites(world, provider_site(WEST, "eu", labels={"team": "x"})))[0], ROUTES)
    assert [each.get("allowed_sites") for each in found["clusters"]] == [[WEST], None]
    assert (found["callers"], found.get("peers")) == ([{"site": WEST, "cert_digest": "ab" * 32}], None)


def api_routes(*providers):
    """Return the backend of each route by the cluster in its id, and the clusters that the site gossips."""
    world, decision = settle(provider_cluster(*providers))
    backends = {each["candidate_id"]: each["cluster"] for each in stored(world, ROUTES)["routes"]}
    ids = {name: stable_id("inference_model", "m", EAST, f"gateway-{EAST}{name}") for name in ("", "-vendor")}
    named = {"site": ids[""], "api": ids["-vendor"]}
    found = {
        name: backends[each].removeprefix("backend-") for name, each in named.items() if each in backends
    }
    return found, decision.published


VENDOR = provider("vendor", "m", backendKind="api_provider")


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        pytest.param([], {"api": "vendor"}, id="alone"),
        pytest.param([provider("own", "m")], {"site": "own", "api": "vendor"}, id="beside a server"),
        pytest.param(
            [provider("own", "m", trafficPolicy={"drain": "all"})],
            {"site": "own", "api": "vendor"},
            id="beside a drained server",
        ),
    ],
)
def test_a_paid_api_has_its_own_route(others, expected):
    assert api_routes(VENDOR, *others)[0] == expected


def test_older_operators_hear_of_a_paid_api_under_the_sites_cluster():
    data = encode_capacities(api_routes(VENDOR)[1], 0.0)
    assert msgspec.msgpack.decode(data)[0][1] == f"gateway-{EAST}"
    (heard,) = decode_capacities(data, "production", EAST, 0.0, 0.0)
    assert (heard.cluster, heard.former_cluster) == (f"gateway-{EAST}-vendor", f"gateway-{EAST}")


@pytest.mark.parametrize(("others", "name"), [(["us", "usa"], "us-east-api"), (["us-east"], "us_east-api")])
def test_a_paid_api_takes_no_name_that_another_site_may_need(others, name):
    assert api_cluster("us", "east-api", others) == f"gateway-{name}"


ENDS = {"endsRequests": True}


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        pytest.param({"healthCheck": {}}, None, id="not asked for"),
        pytest.param({"healthCheck": ENDS}, "/v1/praxis-edge-alive", id="asked for"),
        pytest.param(
            {"healthCheck": ENDS, "endpoint": "http://a/gpu1/v1"}, "/gpu1/v1/praxis-edge-alive", id="a path"
        ),
        pytest.param({"healthCheck": None}, None, id="no check"),
        pytest.param({"healthCheck": ENDS, "backendKind": "api_provider"}, None, id="a paid API"),
    ],
)
def test_a_gateway_ends_requests_only_at_the_own_servers_that_ask_for_it(spec, path):
    """A gateway of 0.11.0 ends requests wherever there is a `health_path`."""
    world, _ = settle(provider_cluster(provider(**spec)))
    (cluster,) = stored(world, ROUTES)["clusters"]
    assert (cluster.get("health_path"), cluster.get("ends_requests", False)) == (path, path is not None)
