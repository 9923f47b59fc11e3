"""No prompt reaches a server that a constraint forbids, from the invitation to the provider gateway's own check.

Each seed joins three sites with grid-admin. Then cluster names collide, sites lie, leave and are revoked, and
operators restart. After each event, every request is followed to the address that the edge would dial, and
through the filters of the gateway there. The result is judged by what the inviter granted.
"""

import itertools
import random
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from edge.filters.context import GeneratedRouting
from edge.filters.grid_route.options import Options
from edge.filters.peer_identity_trust.filter import PeerIdentityTrust
from edge.filters.provider_route.filter import ProviderRoute
from edge.routing.snapshot import index
from edge.wire.handler import Peer
from tests.edge.kit.filter_bench import FilterHarness
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.joined_sites import NETWORK, JoinedSite, by_helm, converge, like_the_chart
from tests.grid.kit.observed_states import NOW
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

NAMES = ("lyon", "ohio", "rome")
RESTRICTIONS = {"tenant_regions": {"eu-only": ["eu"]}}


def routing(topology):
    return GeneratedRouting({each.name: each for each in topology.clusters}, (topology,), Path())


def random_providers(rng):
    providers = {}
    for name in "ab":
        policy = rng.choice([{}, {}, {"team": "a"}, {"team": "b"}])
        providers[name] = {
            "providerKind": "vllm",
            "backendKind": "local",
            "endpoint": f"http://{name}:8000",
            "models": [{"name": rng.choice("pq")}],
            "routingClusterRef": rng.choice(["", "vllm", "vllm", f"gateway-{rng.choice(NAMES)}"]),
            "accessPolicy": {"siteSelector": {"matchLabels": policy}},
        }
    return providers


class Grid:
    """The sites, and the truth about them: `regions` and `labels` as they joined, and the `revoked` ones."""

    def __init__(self, folder, rng, chart):
        self.rng = rng
        self.regions = {name: rng.choice(["eu", "us"]) for name in NAMES}
        self.labels = {name: {} for name in NAMES}
        self.revoked = set()
        self.seen = Counter()
        self.bench = FilterHarness()
        admin(folder, f"init lyon --region {self.regions['lyon']}")
        for name in NAMES[1:]:
            grant = ""
            if rng.random() < 0.7:  # the others join as with a release that had no grants
                self.labels[name] = {"team": rng.choice("ab")}
                grant = f"--region {self.regions[name]} --label team={self.labels[name]['team']}"
            admin(folder, f"request {name}")
            admin(folder, f"invite {name} --seed lyon.example:7946 {grant}")
            admin(folder, f"join {name} --region {self.regions[name]}")
        self.sites = [JoinedSite(folder, name, chart) for name in NAMES]
        for site in self.sites:
            self.change_providers(site)
        converge(self.sites)

    def change_providers(self, site):
        site.values["inferenceProviders"] = random_providers(self.rng)
        site.install()

    def lie(self, site):
        site.values["gridSite"] = {"region": "eu"}
        site.values["siteLabels"] = {"team": self.rng.choice("ab")}
        site.install()

    def leave_and_lie(self, site):
        converge(self.sites, left={site.name})
        self.lie(site)

    def revoke(self, site):
        self.revoked.add(site.name)
        for other in self.sites:
            other.trust["revokedSites"] = sorted(self.revoked - {other.name})
            other.install()

    def happen(self):
        """Let one thing happen, and check the paths while the operators catch up and afterwards."""
        before = {site.name: (site.overlay, site.topology("grid-topology-edge")) for site in self.sites}
        events = [self.change_providers] * 3 + [self.lie, self.leave_and_lie, self.revoke]
        self.rng.choice(events)(self.rng.choice(self.sites))
        for site in self.sites:
            if self.rng.random() < 0.4:
                site.restart()
                heard = [other for other in self.sites if other is not site and self.rng.random() < 0.5]
                if heard:  # while its first probes are still running
                    site.hear(heard, left=self.revoked, settled=False)
            site.reconcile(1)
        self.check(before)
        converge(self.sites)
        self.check(before)

    def check(self, before):
        gateways = {site.name: self.provider_gateway(site) for site in self.sites}
        for caller in self.sites:
            old_overlay, old_topology = before[caller.name]
            topology = caller.topology("grid-topology-edge")
            # The kubelet may deliver either file first.
            self.check_dialled(caller, caller.overlay, topology)
            self.check_dialled(caller, caller.overlay, old_topology)
            self.check_dialled(caller, old_overlay, topology, is_stale=True)
        for caller, owner in itertools.permutations(self.sites, 2):
            self.check_served(caller, owner, gateways[owner.name])

    def check_dialled(self, caller, overlay, topology, *, is_stale=False):
        clusters = routing(topology)
        whole = index(overlay, clusters.upstreams, NOW, clusters.sites())
        restrictions = Options(overlay_file="/overlay.json", **RESTRICTIONS).restrictions()
        for tenant in ("anyone", "eu-only"):
            for route in restrictions.snapshot_for(whole, tenant, None).routes.values():
                for candidate in route.candidates:
                    reached = clusters.upstreams[candidate.cluster].address.partition(".")[0]
                    assert reached == candidate.site
                    if reached == caller.name:
                        continue  # a site answers to itself for where it is
                    self.seen[tenant] += 1
                    assert is_stale or reached not in self.revoked
                    assert tenant != "eu-only" or self.regions[reached] == "eu"

    def provider_gateway(self, site):
        context = replace(self.bench.setup(), topology=routing(site.topology("grid-routes-production")))
        trust = PeerIdentityTrust.build(PeerIdentityTrust.config(topology_peers=True), context)
        return trust, ProviderRoute.build(ProviderRoute.config(provider_id=site.name), context)

    def check_served(self, caller, owner, filters):
        """Ask for every route, whatever the caller's overlay says."""
        trust, provider_route = filters
        for route in owner.topology("grid-routes-production").routes:
            sent = {"candidate": route.candidate_id, "grid": NETWORK, "request-id": "r", "revision": "1"}
            exchange = self.bench.exchange(
                fields={f"x-ai-routing-{name}": text for name, text in sent.items()},
                peer=Peer("192.0.2.7", 1, secure=True, certificate=caller.certificate),
            )
            exchange.model = route.model
            is_served = trust.on_head(exchange) is None and provider_route.on_body(exchange) is None
            provider = owner.values["inferenceProviders"][route.cluster.removeprefix("backend-")]
            policy = provider["accessPolicy"]["siteSelector"]["matchLabels"]
            if is_served:
                self.seen["restricted" if policy else "open"] += 1
                assert caller.name not in self.revoked
                assert policy.items() <= self.labels[caller.name].items()


@pytest.mark.parametrize(
    ("seeds", "chart"),
    [
        pytest.param(range(10), like_the_chart, id="few"),
        pytest.param(some_of(range(10, 150)), like_the_chart, id="many", marks=pytest.mark.long),
        pytest.param(range(2), by_helm, id="through helm", marks=[pytest.mark.apiserver, pytest.mark.long]),
    ],
)
def test_no_prompt_reaches_a_server_that_a_constraint_forbids(tmp_path, seeds, chart):
    seen = Counter()
    for seed in seeds:
        print("seed", seed)  # noqa: T201
        grid = Grid(tmp_path / str(seed), random.Random(seed), chart)
        for _ in range(6):
            grid.happen()
        seen += grid.seen
    assert seen.keys() == {"anyone", "eu-only", "open", "restricted"}, "a grid that serves nobody passes too"
