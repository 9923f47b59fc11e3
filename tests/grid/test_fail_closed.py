"""No missing, invalid or stale resource widens who may be served where.

Each seed builds a grid and then breaks it. Every request that a tenant could send is followed from the control
cluster's overlay through the provider gateway's routes, and its backend is checked against the unbroken resources.
"""

import copy
import random
from dataclasses import replace
from pathlib import Path

import pytest

from edge.filters.context import GeneratedRouting
from edge.filters.grid_route.options import Options
from edge.filters.grid_route.targets import build_target
from edge.filters.provider_route.filter import ProviderRoute
from edge.routing.snapshot import index
from grid.contract.digest import stable_id
from grid.contract.names import INFERENCE_MODEL, LABEL_AUTO_DISCOVERED
from grid.contract.topology import parse_topology
from grid.crd.base import ResourceInvalid
from grid.crd.network import read_network
from grid.crd.provider import read_provider
from grid.crd.site import read_site
from grid.mesh.model import Membership, SiteMember
from grid.mesh.state_codec import decode_capacities, encode_capacities
from grid.scoring.signals import Signals
from tests.edge.kit.filter_bench import FilterHarness
from tests.grid.kit.observed_states import NOW, lab, provider_site, settle
from tests.grid.kit.resources import gateway, network, provider, site
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

NETWORKS, SITES, EDGES = ("red", "blue"), ("provider-east", "provider-west"), ("edge-a", "edge-b")
CONTROL = "edge-control"
READERS = {"GridNetwork": read_network, "GridSite": read_site, "InferenceProvider": read_provider}
CONSTRAINTS = {"tenant_regions": {"eu-only": ["eu"]}, "tenant_external_egress": {"inside": "deny"}}
TENANTS = ("anyone", "eu-only", "inside")
OWN_SERVER_GOES = (107, 130, 154, 214)
"""Seeds in which a site loses its own server, but keeps a paid API for the same model."""


def random_grid(rng):
    """Return each cluster's resources by name."""

    def place():
        return {
            "region": rng.choice(["eu", "eu", "us", None]),
            "sovereigntyZone": rng.choice(["eu", "eu", "us", None]),
        }

    def team():
        return rng.choice([{}, {}, {"team": "a"}, {"team": "b"}])

    both = {"gridNetworkRef": "red", "additionalNetworkRefs": ["blue"]}
    mesh = {"tls": {"swimKeyRef": {"name": "key", "namespace": "grid-system"}}}
    refs = [gateway(name, externalEgress=rng.choice(["Allow", "Allow", "Deny"])) for name in EDGES]
    clusters = {CONTROL: [network(name, *refs, **mesh) for name in NETWORKS]}
    clusters[CONTROL] += [site(name, role="edge", labels=team(), **both, **place()) for name in EDGES]
    for name in SITES:
        own = provider_site(name, **both, **place())
        clusters[CONTROL].append(own)
        clusters[name] = [
            own,
            *(network(n, providerGateway={"name": "gw", "namespace": "grid-system"}) for n in NETWORKS),
        ]
        clusters[name] += [
            provider(
                f"{name}-{number}",
                rng.choice("mn"),
                gridNetworkRef=rng.choice(NETWORKS),
                backendKind=rng.choice(["local", "local", "api_provider", "cloud_managed"]),
                routingClusterRef=rng.choice([None, f"{name}-{number}"]),
                accessPolicy={"siteSelector": {"matchLabels": team()}},
                trafficPolicy={"drain": rng.choice(["none", "none", "existingOnly", "all"])},
                **place(),
            )
            for number in range(5)
        ]
    return {
        name: {each["metadata"]["name"]: copy.deepcopy(each) for each in found}
        for name, found in clusters.items()
    }


def is_allowed(grid, net, edge, tenant, at, name):
    """Decide from the resources alone whether a provider may serve a tenant of a gateway."""
    spec, relay, caller = grid[at][name]["spec"], grid[CONTROL][at]["spec"], grid[CONTROL][edge]
    ref = grid[CONTROL][net]["spec"]["gatewayRefs"][EDGES.index(edge)]
    is_owned, zone = spec["backendKind"] == "local", caller["spec"]["sovereigntyZone"]
    visited = [relay] if is_owned else [relay, spec]
    return (
        spec["gridNetworkRef"] == net
        and spec["accessPolicy"]["siteSelector"]["matchLabels"].items()
        <= caller["metadata"]["labels"].items()
        and (zone is None or all(each["sovereigntyZone"] == zone for each in visited))
        and (tenant != "eu-only" or all(each["region"] == "eu" for each in visited))
        and (is_owned or (ref["externalEgress"] == "Allow" and tenant != "inside"))
    )


def break_one(rng, resources):
    name = rng.choice(sorted(resources))
    kind, spec = resources[name]["kind"], resources[name]["spec"]
    faults = [lambda: resources.pop(name), lambda: spec.update(region=5)]
    if kind == "GridSite":
        found = site(name, None, "edge", gridNetworkRef="red", labels={LABEL_AUTO_DISCOVERED: "true"})
        faults += [lambda: spec.update(gridNetworkRef="rde", additionalNetworkRefs=None)]
        faults += [lambda: resources.update({name: found})] * (name in SITES or has_zones(resources, name))
    elif kind == "InferenceProvider":
        elsewhere = {"strategy": "bearer_token", "secretRef": {"name": "key", "namespace": "other"}}
        changes = {"backendKind": "api", "gridNetworkRef": "rde", "endpoint": "", "auth": elsewhere}
        changes |= {"region": None, "sovereigntyZone": None}
        if spec["backendKind"] == "local":  # as an external provider, its stated place must not be wrong
            del changes["backendKind"]
        faults += [lambda change=change: spec.update([change]) for change in changes.items()]
    for ref in spec.get("gatewayRefs", ()):
        faults += [lambda ref=ref: ref.update(localSiteName="egde")]
        faults += [lambda ref=ref: ref.update(localSiteName=None)] * has_zones(resources)
    rng.choice(faults)()


def has_zones(resources, besides=""):
    """A gateway that names no site, or a discovered one, is only held back in a grid that uses zones."""
    return any(each["spec"].get("sovereigntyZone") for name, each in resources.items() if name != besides)


def observe(name, resources, **changes):
    found, unreadable = {kind: [] for kind in READERS}, {}
    for each in resources.values():
        try:
            found[each["kind"]].append(READERS[each["kind"]](each))
        except ResourceInvalid as invalid:
            unreadable[f"{invalid.kind} {invalid.name}"] = invalid.problems
    networks, sites, providers = map(tuple, found.values())
    world = lab(site=name, networks=networks, sites=sites, providers=providers, unreadable=unreadable)
    return replace(world, **{"capacities": (), "members": {}} | changes)


def overload_some(capacity):
    """Close two providers of each site by load, so that some are reopened as a last resort."""
    is_busy = capacity.provider.endswith(("1", "3"))
    return replace(capacity, measured=True, reading=1, signals=Signals(queue=1.0)) if is_busy else capacity


def run_providers(grid, topologies):
    """Return each site's provider_route filter, and what the sites gossip. Updates the stored *topologies*."""
    filters, heard = {}, []
    for name in SITES:
        world, decision = settle(observe(name, grid[name], topologies=topologies.get(name, {})))
        topologies[name] = world.topologies
        files = tuple(
            parse_topology(each.data["topology.json"].encode()) for each in world.topologies.values()
        )
        routing = GeneratedRouting(
            {each.name: each for file in files for each in file.clusters}, files, Path()
        )
        context = replace(FilterHarness().setup(), topology=routing)
        filters[name] = ProviderRoute.build(ProviderRoute.config(provider_id=name), context)
        for net in NETWORKS:
            records = encode_capacities([each for each in decision.published if each.network == net], NOW)
            heard += map(overload_some, decode_capacities(records, net, name, 0, NOW))
    alive = {(net, name): SiteMember(Membership.ALIVE, NOW - 60) for net in NETWORKS for name in SITES}
    return filters, {"capacities": tuple(heard), "members": alive}


def served(stored, filters):
    """Yield each (network, gateway, tenant, site, provider) that a request can reach."""
    bench, restrictions = FilterHarness(), Options(overlay_file="/overlay.json", **CONSTRAINTS).restrictions()
    for overlay in (each.overlay for each in stored):
        whole = index(overlay, {each.cluster for each in overlay.candidates}, NOW)
        for tenant in TENANTS:
            for route in restrictions.snapshot_for(whole, tenant, None).routes.values():
                for candidate in route.candidates:
                    target = build_target(whole, candidate, frozenset(), {}, bench.metrics)
                    exchange = bench.exchange()
                    target.address_hop(exchange.request.fields, "r")
                    exchange.model = candidate.name
                    if filters[candidate.site].on_body(exchange) is None:
                        yield (
                            overlay.network,
                            overlay.gateway,
                            tenant,
                            candidate.site,
                            exchange.cluster.removeprefix("backend-"),
                        )


def check_seed(seed):
    """Return the number of paths before and after the faults."""
    rng = random.Random(seed)
    grid = random_grid(rng)
    topologies = {}
    filters, gossip = run_providers(grid, topologies)
    world, first = settle(observe(CONTROL, grid[CONTROL], **gossip))
    before = set(served(world.stored, filters))
    broken = copy.deepcopy(grid)
    for cluster in (CONTROL, *rng.choices(SITES, k=3)):
        break_one(rng, broken[cluster])
    new_filters, new_gossip = run_providers(broken, topologies)
    control = observe(CONTROL, broken[CONTROL], stored=world.stored)
    restarted = replace(control, settled=False, started_at=NOW)
    overlays = {
        "stale overlays": world,
        "stale gossip": settle(replace(control, **gossip), first.memory)[0],
        "fresh gossip": settle(replace(control, **new_gossip), first.memory)[0],
        "a restarted operator": settle(restarted)[0],
        "a restarted operator that hears nobody": settle(restarted, now=NOW + 20)[0],
    }
    after = {(why, path) for why, each in overlays.items() for path in served(each.stored, new_filters)}
    paths = after | {("no fault", path) for path in before}
    assert [(why, path) for why, path in sorted(paths) if not is_allowed(grid, *path)] == [], f"seed {seed}"
    return len(before), len(after)


@pytest.mark.parametrize(
    "seeds",
    [range(60), OWN_SERVER_GOES, pytest.param(some_of(range(60, 600)), marks=pytest.mark.long)],
    ids=str,
)
def test_no_fault_widens_who_may_be_served_where(seeds):
    before, after = zip(*map(check_seed, seeds), strict=True)
    assert min(sum(before), sum(after)) > 3 * len(seeds)  # a grid that serves nobody would pass too


def test_no_edge_reaches_a_paid_api_under_the_id_of_a_deleted_server():
    grid, east = random_grid(random.Random(0)), SITES[0]
    grid[east] = {name: each for name, each in grid[east].items() if each["kind"] != "InferenceProvider"}
    grid[east]["api"] = provider("api", "m", gridNetworkRef="red", backendKind="api_provider")
    filters, _ = run_providers(grid, {})
    (grid_id,) = {one for by_grid in filters[east].routes.values() for one in by_grid if one}
    sent = {
        "candidate": stable_id(INFERENCE_MODEL, "m", east, f"gateway-{east}"),
        "grid": grid_id.decode(),
        "request-id": "r",
        "revision": "1",
    }
    exchange = FilterHarness().exchange(fields={f"x-ai-routing-{name}": text for name, text in sent.items()})
    exchange.model = "m"
    assert (filters[east].on_body(exchange).status, exchange.cluster) == (403, None)
