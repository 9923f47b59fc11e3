"""Collect API caches, probe results and gossip into an ObservedState."""

import asyncio
from collections.abc import Callable, Container, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from grid.contract.names import (
    LABEL_MANAGED_BY,
)
from grid.crd.base import ResourceInvalid
from grid.crd.network import GridNetwork, read_network
from grid.crd.provider import InferenceProvider, read_provider
from grid.crd.site import GridSite, read_site
from grid.kube.api import (
    CONFIG_MAP,
    FIELD_MANAGER,
    GRID_NETWORK,
    GRID_SITE,
    INFERENCE_PROVIDER,
    SERVICE,
    Document,
    KubeApi,
)
from grid.kube.reflector import Reflector
from grid.mesh.gossip import LocalSiteInfo
from grid.mesh.interface import GossipMesh
from grid.mesh.local_site import CertificateFile, service_address, site_metadata
from grid.mesh.settings import GatewayService
from grid.mesh.site_trust import ca_identity
from grid.reconcile.observe.gateway_probe import GatewayProber, probe_targets
from grid.reconcile.observe.identity import SiteIdentity
from grid.reconcile.observe.metrics_scraper import ProviderScraper
from grid.reconcile.observe.model_discovery import ModelDiscoverer
from grid.reconcile.observe.model_lists import ModelLister
from grid.reconcile.observe.probe_settings import provider_probes
from grid.reconcile.observe.stored_overlays import StoredOverlayReader
from grid.reconcile.observe.stored_topologies import read_topologies
from grid.reconcile.observed_state import IdentityCheck, ObservedState, StoredTopology
from grid.reconcile.provider_settings import without_unusable_metrics

_IDENTITY = ("namespace", "name", "uid", "resourceVersion")


@dataclass(slots=True)
class ResourceCache:
    """The parsed form of the objects that a reflector watches, so that each is parsed only once.

    `broken` has parse errors by `Kind name`.
    """

    reflector: Reflector
    read: Callable[[Mapping[str, Any]], Any]
    resources: tuple[Any, ...] = ()
    broken: dict[str, tuple[str, ...]] = field(default_factory=dict)
    _count: int = -1
    _read: dict[str, tuple[Document, Any]] = field(default_factory=dict)

    def refresh(self) -> None:
        """Parse the objects that changed since the last call."""
        if self._count == self.reflector.count:
            return
        self._count = self.reflector.count
        self.broken = {}
        found: dict[str, tuple[Document, Any]] = {}
        for (_, name), document in sorted(self.reflector.objects.items()):
            # An unchanged object is recognised by identity. Its resourceVersion is not enough, because an
            # etcd that was restored from a backup issues the same versions again.
            known = self._read.get(name)
            try:
                resource = known[1] if known and known[0] is document else self.read(document)
            except ResourceInvalid as invalid:
                self.broken[f"{invalid.kind} {invalid.name}"] = invalid.problems
                continue
            found[name] = (document, resource)
            _strip(document)
        self._read = found
        self.resources = tuple(resource for _, resource in found.values())


@dataclass(slots=True)
class Observer:
    """Runs the operator's watches and probes, and takes snapshots of their results.

    wake: called when anything changes.
    now: monotonic Unix seconds; adding `clock_offset` gives wall-clock time.
    """

    kube: KubeApi
    site: str
    namespace: str
    mesh: GossipMesh
    scraper: ProviderScraper
    gateway_prober: GatewayProber
    identity: SiteIdentity
    wake: Callable[[], None]
    now: Callable[[], float]
    random: Callable[[], float]
    gateway: GatewayService | None = None
    clock_offset: Callable[[], float] = lambda: 0.0
    started_at: float = 0.0
    local_gateway: str = field(default="", kw_only=True)
    configmaps: dict[str, Reflector] = field(default_factory=dict)
    _watch_tasks: dict[str, asyncio.Task[None]] = field(default_factory=dict)
    _networks: ResourceCache = field(init=False)
    _sites: ResourceCache = field(init=False)
    _providers: ResourceCache = field(init=False)
    _overlays: StoredOverlayReader = field(default_factory=StoredOverlayReader)
    _topologies: dict[tuple[str, str], StoredTopology] = field(default_factory=dict)
    _services: Reflector | None = None
    _probed: tuple[tuple[GridSite, ...], tuple[GridNetwork, ...]] | None = None
    _certificate: CertificateFile = field(init=False)
    _models: ModelLister = field(init=False)
    _discoverer: ModelDiscoverer = field(init=False)

    def __post_init__(self) -> None:
        def cache(kind: Any, read: Callable[[Mapping[str, Any]], Any]) -> ResourceCache:
            return ResourceCache(Reflector(self.kube, kind, self.wake, self.random), read)

        self._certificate = CertificateFile(self.identity.folder)
        self._models = ModelLister(self.scraper.http, self.random)
        self._discoverer = ModelDiscoverer(
            self.scraper.http, self.kube, self.scraper.credentials, self.namespace, self.wake, self.random
        )
        if self.gateway is not None:
            self._services = Reflector(self.kube, SERVICE, self.wake, self.random, self.gateway.namespace)
        self._networks = cache(GRID_NETWORK, read_network)
        self._sites = cache(GRID_SITE, read_site)
        self._providers = cache(INFERENCE_PROVIDER, read_provider)

    @property
    def resources_synced(self) -> bool:
        """Whether all three custom resource kinds have been listed."""
        return all(cache.reflector.synced for cache in self._caches)

    @property
    def synced(self) -> bool:
        """Whether resources and ConfigMaps have been listed, so that a missing object really is absent.

        Namespaces whose ConfigMaps are forbidden are not waited for.
        """
        mirrored = all(reflector.synced or reflector.forbidden for reflector in self.configmaps.values())
        return self.resources_synced and mirrored and self.configmaps.keys() >= self._namespaces()

    def watch_errors(self) -> Iterator[str]:
        """Yield a message for each custom resource watch that is down."""
        for cache in self._caches:
            if cache.reflector.last_error:
                yield f"cannot watch {cache.reflector.kind.name}s: {cache.reflector.last_error}"

    def start(self, group: asyncio.TaskGroup) -> None:
        """Start watching the custom resources and the gateway Service."""
        for cache in self._caches:
            group.create_task(cache.reflector.run())
        if self._services is not None:
            group.create_task(self._services.run())

    def sync_targets(self, group: asyncio.TaskGroup) -> None:
        """Start and stop probes and ConfigMap watches to match the current resources."""
        self._refresh()
        wanted = self._namespaces()
        for namespace in [name for name, reflector in self.configmaps.items() if reflector.forbidden]:
            # Only an unreadable namespace is dropped when no gateway uses it. A readable one stays watched,
            # so that its orphaned overlays can be deleted.
            if namespace not in wanted:
                del self.configmaps[namespace]
                self._watch_tasks.pop(namespace).cancel()
        for namespace in wanted - self.configmaps.keys():
            reflector = Reflector(
                self.kube, CONFIG_MAP, self.wake, self.random, namespace, {LABEL_MANAGED_BY: FIELD_MANAGER}
            )
            self.configmaps[namespace] = reflector
            self._watch_tasks[namespace] = group.create_task(reflector.run())
        networks = {network.metadata.name: network for network in self.networks}
        probed = [without_unusable_metrics(provider, self.namespace) for provider in self.providers]
        self.scraper.sync(group, provider_probes(probed, networks))
        self._models.sync(group, self.providers, self.scraper.health)
        self._discoverer.sync(group, self.providers, self.networks)
        if self._probed != (self.sites, self.networks):
            self._probed = self.sites, self.networks
            self.gateway_prober.sync(
                group, probe_targets(self.sites, self.networks, self.site, self.local_gateway)
            )

    def stop(self) -> None:
        """Stop probes and gossip while another replica is the leader."""
        self.scraper.stop()
        self._models.stop()
        self._discoverer.stop()
        self.gateway_prober.stop()
        self._probed = None
        self.mesh.stop()

    def sync_mesh(self, group: asyncio.TaskGroup) -> None:
        """Update gossip and its trust settings to match the GridNetworks and GridSites.

        Call only after they have been listed.
        """
        broken = (who.partition(" ")[2] for who in self._networks.broken)
        self.mesh.set_trust(self.sites, self.networks)
        self.mesh.sync(group, self.networks, frozenset(broken))

    def local_site_info(self) -> LocalSiteInfo:
        """Return the metadata, gateway address and certificate to gossip."""
        own = self._own_site()
        address = self._gateway_address() or (own.endpoint.address if own and own.endpoint else "")
        pem = self._certificate.pem()
        metadata = site_metadata(own, self._certificate.server_name)
        return LocalSiteInfo(metadata, address, pem, self.identity.signing_key())

    def snapshot(
        self, write_errors: Mapping[tuple[str, str], str], tracked: Container[tuple[str, str]] = ()
    ) -> ObservedState:
        """Return the current resources, probe results and gossip as one ObservedState.

        *tracked* has the (namespace, name) of the overlay ConfigMaps that this process already tracks, which
        are not parsed.
        """
        self._refresh()
        readable = [reflector for reflector in self.configmaps.values() if not reflector.forbidden]
        configmaps = [document for reflector in readable for document in reflector.objects.values()]
        self._topologies = read_topologies(configmaps, self._topologies)
        own_certificate = self._certificate.pem()  # updates server_name
        return ObservedState(
            site=self.site,
            namespace=self.namespace,
            networks=self.networks,
            sites=self.sites,
            providers=self.providers,
            unreadable={who: why for cache in self._caches for who, why in cache.broken.items()},
            health=dict(self.scraper.health),
            reported_unhealthy=self.scraper.reported_unhealthy(),
            readings=dict(self.scraper.readings),
            scrape_errors=self.scraper.scrape_errors(),
            health_errors=dict(self.scraper.health_errors),
            served_models=dict(self._models.served),
            discovered=dict(self._discoverer.found),
            local_gateway=self.local_gateway,
            own_certificate=own_certificate,
            capacities=self.mesh.capacities(),
            members=self.mesh.members(),
            reported=self.mesh.reported_sites(),
            spend=self.mesh.spend(),
            site_probes=dict(self.gateway_prober.site_probes),
            identity=self._own_identity(self._own_site()),
            expiries=self.identity.expiries(),
            gateways=dict(self.gateway_prober.gateways),
            recent_statuses=dict(self.gateway_prober.recent),
            stored=self._overlays.read(configmaps, tracked),
            topologies=self._topologies,
            server_name=self._certificate.server_name,
            forbidden_namespaces={
                name: reflector.last_error
                for name, reflector in self.configmaps.items()
                if reflector.forbidden
            },
            write_errors=dict(write_errors),
            gateway=self._gateway_address(),
            meshes=self.mesh.statuses(),
            certificates=self.mesh.certificates(),
            started_at=self.started_at,
            settled=self.mesh.has_synced() and self.scraper.has_synced(),
            clock_offset_s=self.clock_offset(),
        )

    def reflector_for(self, kind: str, namespace: str = "") -> Reflector | None:
        """Return the reflector that caches *kind* in *namespace*, if any."""
        if kind == CONFIG_MAP.name:
            return self.configmaps.get(namespace)
        return next((cache.reflector for cache in self._caches if cache.reflector.kind.name == kind), None)

    @property
    def networks(self) -> tuple[GridNetwork, ...]:
        return self._networks.resources

    @property
    def sites(self) -> tuple[GridSite, ...]:
        return self._sites.resources

    @property
    def providers(self) -> tuple[InferenceProvider, ...]:
        return self._providers.resources

    @property
    def _caches(self) -> tuple[ResourceCache, ...]:
        return (self._networks, self._sites, self._providers)

    def _refresh(self) -> None:
        for cache in self._caches:
            cache.refresh()

    def _namespaces(self) -> set[str]:
        """Return the namespaces in which the operator watches overlay and topology ConfigMaps.

        They are its own, those of all gateways, and those that a GridNetwork's status still lists, which may
        need clean-up.
        """
        found = {self.namespace}
        for network in self.networks:
            found.update(ref.namespace for ref in network.spec.gateway_refs)
            if network.spec.provider_gateway is not None:
                found.add(network.spec.provider_gateway.namespace)
            if network.status is not None:
                found.update(each.namespace for each in network.status.consumer_config_status)
                found.update(each.namespace for each in network.status.overlay_status)
        return found

    def _own_site(self) -> GridSite | None:
        return next((site for site in self.sites if site.metadata.name == self.site), None)

    def _gateway_address(self) -> str:
        if self.gateway is None or self._services is None:
            return ""
        service = self._services.objects.get((self.gateway.namespace, self.gateway.name))
        return service_address(service, self.gateway.port) if service else ""

    def _own_identity(self, own: GridSite | None) -> IdentityCheck | None:
        if own is None:
            return None
        return self.identity.check(own, self.now() + self.clock_offset(), ca_identity(own, self.networks))


def _strip(document: Document) -> None:
    """Reduce a cached API document, in place, to its namespace, name, uid and resourceVersion.

    The document has already been parsed, so this saves memory.
    """
    metadata = document["metadata"]
    document.clear()
    document["metadata"] = {name: metadata[name] for name in _IDENTITY if name in metadata}
