"""Sites from grid-admin's files, each with an operator that decides in this process.

Certificates, gossip payloads and decisions are the product's. This module stands in for the API servers and the network.
"""

import base64
from dataclasses import replace

import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from grid.contract.names import FIELD_MANAGER, LABEL_AUTO_DISCOVER
from grid.contract.topology import parse_topology
from grid.crd.network import read_network
from grid.crd.provider import read_provider
from grid.crd.site import read_site
from grid.folder.objects import _field_set
from grid.mesh.gossip import GossipPublisher, GossipReceiver, LocalSiteInfo
from grid.mesh.local_site import site_metadata
from grid.mesh.model import Membership
from grid.mesh.signed_state import undeclared_policy
from grid.reconcile.actions import RemoveSite, WriteSite
from grid.reconcile.observed_state import IdentityCheck, ObservedState, TlsResult
from grid.seal.signature import load_signing_key
from grid.swim.messages import FactReceived
from tests.grid.kit.chart_sites import render
from tests.grid.kit.observed_states import NOW, VERIFIED, settle
from tests.grid.kit.resources import gateway, network, resource

NETWORK = "production"


def by_helm(site):
    """Render a site's resources with the chart."""
    return list(render(site.folder, site.name, site.values | {"trust": site.trust}).values())


def like_the_chart(site):
    """Render the resources that matter to gates as the chart does, without the cost of running helm."""
    topology = {"enabled": True, "configMapName": "grid-topology-edge"}
    grid = network(
        NETWORK,
        gateway("edge", localSiteName=site.name, consumerConfig=topology),
        trust=site.trust,
        tls={"swimKeyRef": {"name": "grid-swim-key", "namespace": "grid-system"}},
        providerGateway={"name": "provider", "namespace": "grid-system"},
    )
    grid["metadata"]["labels"] = {LABEL_AUTO_DISCOVER: "true"}
    member = {"gridNetworkRef": NETWORK}
    own = member | {"role": "combined"} | site.values["gridSite"]
    found = [grid, resource("GridSite", site.name, own, labels=site.values.get("siteLabels", {}))]
    for name, spec in site.values["inferenceProviders"].items():
        found.append(resource("InferenceProvider", name, member | spec))
    return found


class JoinedSite:
    """One site. Change `values` or `trust`, and call `install`."""

    def __init__(self, folder, name, chart=like_the_chart):
        self.folder = folder
        self.name = name
        self.chart = chart
        self.address = f"{name}.example:8443"
        self.values = yaml.safe_load((folder / name / "values.yaml").read_text())
        self.trust = yaml.safe_load((folder / "grid.yaml").read_text())["trust"]
        self.world = ObservedState(name, gateway=self.address, identity=IdentityCheck(TlsResult.VERIFIED))
        self.memory = None
        self.published = ()
        self.load_certificate()
        self.install()

    def load_certificate(self):
        data = yaml.safe_load((self.folder / self.name / "secrets/site-tls.yaml").read_text())["data"]
        chain = base64.b64decode(data["tls.crt"])
        self.key = load_signing_key(chain, base64.b64decode(data["tls.key"]))
        self.certificate = x509.load_pem_x509_certificate(chain).public_bytes(Encoding.DER)

    def install(self):
        providers = []
        for document in self.chart(self):
            if document["kind"] == "GridNetwork":
                self.world = replace(self.world, networks=(read_network(document),))
            elif document["kind"] == "InferenceProvider":
                providers.append(read_provider(document))
            elif document["kind"] == "GridSite":
                document["spec"]["gatewayEndpoint"] = {"address": self.address}
                self._store(self.name, read_site(document))
        self.world = replace(self.world, providers=tuple(providers))

    def restart(self):
        """Start the operator again. It has only what its cluster stores, until it hears others."""
        self.memory = None
        self.world = replace(
            self.world, capacities=(), members={}, reported=frozenset(), site_probes={}, certificates={}
        )
        self.world = replace(self.world, settled=False, started_at=NOW)

    def hear(self, others, left=(), *, settled=True):
        """Receive the signed gossip of *others*, of which those named in *left* have said goodbye."""
        trust = self.world.networks[0].spec.trust
        receiver = GossipReceiver(
            NETWORK, grid_id=NETWORK, policy=lambda name: undeclared_policy(name, trust)
        )
        for other in others:
            receiver._set_state(other.name, Membership.LEFT if other.name in left else Membership.ALIVE, NOW)
            stated = site_metadata(other.world.site_named(other.name), "")
            info = LocalSiteInfo(stated, other.address, key=other.key)
            for lane, payload in GossipPublisher(other.name, NETWORK).due(other.published, info, 1, NOW):
                receiver.handle(FactReceived(lane, other.name, 1, payload, True), 0, NOW)
        self.world = replace(
            self.world,
            capacities=receiver.capacities(),
            members={(NETWORK, name): member for name, member in receiver.members.items()},
            certificates={(NETWORK, name): receiver.certificate(name) for name in receiver.members},
            reported=frozenset((NETWORK, name) for name in receiver.reported_sites()),
            site_probes={other.name: VERIFIED for other in others},
            settled=settled,
        )

    def reconcile(self, times=3):
        for _ in range(times):
            self.world, decision = settle(self.world, self.memory)
            self.memory = decision.memory
            self.published = decision.published
            for action in decision.actions:
                if isinstance(action, RemoveSite):
                    self._store(action.name, None)
                elif isinstance(action, WriteSite) and action.name != self.name:
                    self._apply(action)

    @property
    def overlay(self):
        (stored,) = self.world.stored
        return stored.overlay

    def topology(self, name):
        return parse_topology(self.world.topologies["grid-system", name].data["topology.json"].encode())

    def _apply(self, write):
        """Store a GridSite as server-side apply does if the operator is its only manager."""
        document = resource("GridSite", write.name, write.spec, labels=dict(write.labels))
        owned = _field_set({"metadata": {"labels": dict(write.labels)}, "spec": dict(write.spec)})
        document["metadata"]["managedFields"] = [{"manager": FIELD_MANAGER, "fieldsV1": owned}]
        before = self.world.site_named(write.name)
        self._store(write.name, read_site(document).model_copy(update={"status": before and before.status}))

    def _store(self, name, site):
        sites = [each for each in self.world.sites if each.metadata.name != name]
        if site is not None:
            sites.append(site)
        self.world = replace(self.world, sites=tuple(sites))


def converge(sites, left=()):
    for _ in range(2):
        for site in sites:
            site.reconcile(1)
        for site in sites:
            site.hear([other for other in sites if other is not site], left)
            site.reconcile()
