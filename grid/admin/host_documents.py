"""Render the configuration files of a site without Kubernetes, matching the chart `helm/site`.

operator.env, resources/     for `grid-operator --dir`
edge.yaml, provider.yaml     the gateways' configurations
"""

import ipaddress
import json
from typing import Any, Final

import yaml

from grid.admin.documents import NAMESPACE, HostOptions, SiteOptions, dump, provider_spec
from grid.contract.inference import PREFIX_MIN_BYTES, STREAM_KEEPALIVE_S, TIMEOUT_S
from grid.contract.names import LABEL_AUTO_DISCOVER, OVERLAY_KEY, overlay_configmap
from grid.contract.topology import TOPOLOGY_KEY
from grid.crd.network import NetworkTrust
from grid.folder import layout
from grid.kube.api import GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, Document, ResourceKind
from grid.mesh.addresses import join
from grid.seal.grant import Grant

NETWORK: Final = f"{layout.RESOURCES}/network.yaml"
SITE: Final = f"{layout.RESOURCES}/site.yaml"
PROVIDERS: Final = f"{layout.RESOURCES}/providers.yaml"

GOSSIP_PORT: Final = 7946
PROVIDER_PORT: Final = 8443
EDGE_PORT: Final = 9443
_OPERATOR_ADMIN_PORT: Final = 9900
_EDGE_ADMIN_PORT: Final = 9901
_EDGE_STATUS_PORT: Final = 9902
_EDGE_READINESS_PORT: Final = 9903
_PROVIDER_ADMIN_PORT: Final = 9911
LOOPBACK_OF_WILDCARD: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 (binds nothing)

_NETWORK_NAME: Final = "production"
_EDGE_TOPOLOGY: Final = "grid-topology-edge"
_CONFIGMAPS: Final = f"{layout.CONFIGMAPS}/{NAMESPACE}"
_OVERLAY_FOLDER: Final = f"{_CONFIGMAPS}/{overlay_configmap(_NETWORK_NAME, 'edge')}"
_EDGE_TOPOLOGY_FOLDER: Final = f"{_CONFIGMAPS}/{_EDGE_TOPOLOGY}"
_ROUTES_FOLDER: Final = f"{_CONFIGMAPS}/grid-routes-{_NETWORK_NAME}"
WATCHED_FOLDERS: Final = (_OVERLAY_FOLDER, _EDGE_TOPOLOGY_FOLDER, _ROUTES_FOLDER)


def site_files(
    site: str,
    seeds: tuple[str, ...],
    trust: NetworkTrust,
    grant: Grant,
    options: SiteOptions,
    host: HostOptions,
    *,
    usage_file: str = layout.USAGE_FILE,
) -> dict[str, bytes]:
    """Return the settings, resources and gateway configurations of a site, by relative file name."""
    files = {
        layout.SETTINGS: _operator_settings(site, host),
        SITE: dump(_site(site, grant, options, host)),
    }
    if host.has_provider:
        files[PROVIDERS] = _providers(options)
        files["provider.yaml"] = _provider_config(host)
    if host.has_edge:
        files["edge.yaml"] = _edge_config(site, grant.region or options.region, host, usage_file)
    files[NETWORK] = dump(_network(site, seeds, trust, host))
    return files


def trust_spec(trust: NetworkTrust) -> Document:
    spec: Document = {"domain": trust.domain, "revokedSites": list(trust.revoked_sites)}
    if trust.grants:
        spec["grants"] = [entry.model_dump(mode="json", exclude_defaults=True) for entry in trust.grants]
    spec["caBundle"] = trust.ca_bundle
    return spec


def stated_place(values: bytes) -> Grant:
    """Parse a site's `site.yaml`, and return the region, zone and labels of its first YAML document.

    That document is taken to be the site's GridSite.
    """
    site = dict(next(yaml.safe_load_all(values), None) or {})
    spec = dict(site["spec"])
    labels = dict(dict(site["metadata"]).get("labels") or {})
    return Grant(spec.get("region") or "", spec.get("zone") or "", tuple(sorted(labels.items())))


def _local_address(host: HostOptions, port: int) -> str:
    """Return a loopback address with *port*, for a listener that only this machine may reach.

    It uses the site's listen address if that is a loopback address, so several sites can share a machine.
    """
    is_loopback = ipaddress.ip_address(host.listen).is_loopback
    return join(host.listen if is_loopback else "127.0.0.1", port)


def _operator_settings(site: str, host: HostOptions) -> bytes:
    settings = f"""\
# Read by `grid-operator --dir` when it starts.
GRID_SITE={site}
GRID_SWIM_BIND={join(host.listen, GOSSIP_PORT)}
GRID_SWIM_ADVERTISE={join(host.address, GOSSIP_PORT)}
GRID_ADMIN_ADDR={_local_address(host, _OPERATOR_ADMIN_PORT)}
"""
    if host.has_provider and host.listen != host.address:
        # Many NAT routers do not let a machine reach its own public address.
        local = LOOPBACK_OF_WILDCARD.get(host.listen, host.listen)
        settings += f"GRID_GATEWAY_LOCAL={join(local, PROVIDER_PORT)}\n"
    return settings.encode()


def _resource(kind: ResourceKind, name: str, labels: dict[str, str], spec: Document) -> Document:
    metadata: Document = {"name": name}
    if labels:
        metadata["labels"] = labels
    return {"apiVersion": kind.api_version, "kind": kind.name, "metadata": metadata, "spec": spec}


def _network(site: str, seeds: tuple[str, ...], trust: NetworkTrust, host: HostOptions) -> Document:
    spec: Document = {"seeds": list(seeds), "admissionPolicy": {"lastResort": "healthy"}}
    if host.has_edge:
        edge = {
            "name": "edge",
            "namespace": NAMESPACE,
            "localSiteName": site,
            "profile": "external",
            "statusEndpoint": f"https://{_local_address(host, _EDGE_STATUS_PORT)}/status",
            "consumerConfig": {"enabled": True, "configMapName": _EDGE_TOPOLOGY},
        }
        spec["gatewayRefs"] = [edge]
    if host.has_provider:
        spec["providerGateway"] = {"name": "provider", "namespace": NAMESPACE}
    spec["tls"] = {"swimKeyRef": {"name": "grid-swim-key", "namespace": NAMESPACE}}
    spec["trust"] = trust_spec(trust)
    return _resource(GRID_NETWORK, _NETWORK_NAME, {LABEL_AUTO_DISCOVER: "true"}, spec)


def _site(site: str, grant: Grant, options: SiteOptions, host: HostOptions) -> Document:
    spec: dict[str, Any] = {"gridNetworkRef": _NETWORK_NAME, "role": host.role}
    if region := grant.region or options.region:
        spec["region"] = region
    if grant.zone:
        spec["zone"] = grant.zone
    if host.has_provider:
        spec["gatewayEndpoint"] = {"address": join(host.address, PROVIDER_PORT)}
    return _resource(GRID_SITE, site, dict(grant.labels), spec)


def _providers(options: SiteOptions) -> bytes:
    documents = []
    for name, (model, url) in options.providers.items():
        spec = {"gridNetworkRef": _NETWORK_NAME, **provider_spec(model, url)}
        documents.append(dump(_resource(INFERENCE_PROVIDER, name, {}, spec)))
    return b"# One InferenceProvider for each model server, separated by ---\n" + b"---\n".join(documents)


def _edge_config(site: str, region: str, host: HostOptions, usage_file: str) -> bytes:
    return f"""\
# The gateway for customers. It reloads this file when it changes.
listeners:
  - name: edge
    address: "{join(host.listen, EDGE_PORT)}"
    filter_chains: [main]
    stream_keepalive_ms: {STREAM_KEEPALIVE_S * 1000}
    tls:
      certificates: [{{cert_path: public.crt, key_path: secrets/public.key}}]
filter_chains:
  - name: main
    filters:
      - filter: request_id
      - filter: access_log
      - {{filter: api_key_auth, file: secrets/api-keys.json}}
      - {{filter: json_body_field, field: model, header: X-Model}}
      # Add filters such as quota or rate_limit here.
      - filter: grid_route
        overlay_file: {_OVERLAY_FOLDER}/{OVERLAY_KEY}
        start_unready: true  # the operator may start later
        expected_overlay_scope: {{network: {_NETWORK_NAME}, gateway: edge, local_site: "{site}"}}
        overlay_age: {{degraded_after_seconds: 200}}
        local_region: {json.dumps(region)}  # for the access log
        spread: least_request
        prefix_affinity: true  # prefer the server that has the prompt in its cache
        prefix_min_bytes: {PREFIX_MIN_BYTES}
        affinity: {{session_header: X-Praxis-Session-ID, secret_file: secrets/affinity-key}}
      - filter: usage  # for `praxis-edge usage`
        file: {usage_file}
        request_usage: ["*"]
        request_external_usage: false
        spend_path: /v1/spend
      - filter: credential_inject
      - filter: load_balancer
{_topology(_EDGE_TOPOLOGY_FOLDER)}
admin:
  address: "{_local_address(host, _EDGE_ADMIN_PORT)}"
  readiness_address: "{join(host.listen, _EDGE_READINESS_PORT)}"  # /readyz, for a load balancer
  status:
    address: "{_local_address(host, _EDGE_STATUS_PORT)}"
    tls:
{_SITE_TLS}
shutdown_timeout_secs: 120
""".encode()


def _provider_config(host: HostOptions) -> bytes:
    return f"""\
# The gateway in front of this site's models. It reloads this file when it changes.
listeners:
  - name: provider
    address: "{join(host.listen, PROVIDER_PORT)}"
    filter_chains: [main]
    tls:
{_SITE_TLS}
filter_chains:
  - name: main
    filters:
      - {{filter: peer_identity_trust, topology_peers: true}}
      - filter: request_id
      - filter: access_log
      - {{filter: json_body_field, field: model, header: X-Model}}
      - filter: provider_route
        provider_id: provider
      # Enforces the caps in the providers' `spending`.
      - {{filter: usage, file: {layout.PROVIDER_USAGE_FILE}, priced_only: true}}
      - filter: credential_inject
      - filter: load_balancer
{_topology(_ROUTES_FOLDER)}
admin:
  address: "{_local_address(host, _PROVIDER_ADMIN_PORT)}"
shutdown_timeout_secs: 120
""".encode()


_SITE_TLS: Final = f"""\
      certificates: [{{cert_path: {layout.TLS}/tls.crt, key_path: {layout.TLS}/tls.key}}]
      client_ca: {{ca_path: {layout.TLS}/ca.crt}}
      client_cert_mode: require"""


def _topology(folder: str) -> str:
    return f"""\
topology:
  files: [{folder}/{TOPOLOGY_KEY}]
  optional: true  # the operator may start later; nothing is served until it has written the file
  certs_dir: {layout.TLS}
  credentials_dir: {layout.CREDENTIALS}
  cluster_defaults:
    connection_timeout_ms: 3000
    first_byte_timeout_ms: {TIMEOUT_S * 1000}
    read_timeout_ms: {TIMEOUT_S * 1000}"""
