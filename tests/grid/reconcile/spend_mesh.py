"""Sites that count spend and gossip it as real payloads, in virtual time."""

from dataclasses import dataclass, field
from datetime import datetime

from grid.crd.network import read_network
from grid.crd.network_status import NetworkStatus
from grid.crd.site import read_site
from grid.crd.spend import SpendLedger
from grid.mesh.gossip import GossipPublisher, GossipReceiver, LocalSiteInfo
from grid.mesh.spend_codec import ALL_TIME, SpendGossip
from grid.reconcile.decide.spend import network_spend
from grid.reconcile.observed_state import ObservedState
from grid.swim.messages import FactReceived, Lane
from tests.grid.kit.resources import gateway, network, site
from tests.grid.reconcile.decide.test_spend import USD, report, reporting


def at(text):
    return datetime.fromisoformat(f"{text}Z").timestamp()


MIDNIGHT = at("2027-01-01T00:00")
SITES = tuple(read_site(site(name)) for name in "abc")


def policy(period, *others):
    tenants = [{"tenantId": name, "capUsd": 10, "period": period} for name in others or ["acme"]]
    return {"mode": "enforce", "tenants": tenants}


@dataclass
class Site:
    """An operator and its one gateway. `old` gossips as 0.2.0 does, and `unstamped` as 0.3.0."""

    name: str
    budgets: dict
    skew_s: float = 0
    old: bool = False
    unstamped: bool = False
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
        if self.unstamped:
            gossip = SpendGossip(gossip.cents, gossip.held, gossip.is_recovering, extended=True)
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
