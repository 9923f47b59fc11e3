"""Pydantic models of the gateway configuration.

Cross-object rules are in `edge.config.load`, and filter options beside each filter. Durations are
milliseconds unless the field name says seconds.
"""

from __future__ import annotations

import ipaddress
import re
from typing import Annotated, Any, Literal

from pydantic import ConfigDict, Field, field_validator, model_validator

from edge.config.conditions import Condition, ReplyCondition
from edge.config.expand import Address, FilePath
from edge.config.networks import Cidr
from edge.config.store import StoreOptions
from edge.config.strict import StrictModel, rule

Name = Annotated[str, Field(min_length=1, max_length=256, pattern=r"^[A-Za-z0-9._-]+$")]
Millis = Annotated[int, Field(ge=1, le=3_600_000)]
Bytes = Annotated[int, Field(ge=0, le=1 << 40)]
_LABEL = r"[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?"  # RFC 1035, 2.3.4
_HOST = re.compile(rf"(?!.{{254}}){_LABEL}(?:\.{_LABEL})*|[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*")
_AUTHORITY = re.compile(rf"(?!.{{260}})(?:{_LABEL}(?:\.{_LABEL})*|\[[0-9A-Fa-f:.]+\])(?::[0-9]{{1,5}})?")
_HEALTH_PATH = re.compile(r"/[!-~]*")
ClientCertMode = Literal["none", "request", "require"]
StrategyName = Literal["round_robin", "least_connections", "p2c", "consistent_hash"]
HashSource = Literal["header", "path", "client_address", "session"]

_MAX_WEIGHT = 65_535
_MAX_HASH_ENDPOINTS = 1000  # every request scores all endpoints
_UNHASHABLE_HEADERS = frozenset(
    ("connection", "content-length", "host", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade")
)  # the engine strips these before filters and load balancers run


class Certificate(StrictModel):
    """A listener's certificate.

    cert_path: the PEM certificate chain.
    key_path: the PEM private key.
    server_names: the SNI names that select it; `*.example` matches one label.
    default: serve it when no name matches.
    """

    cert_path: FilePath
    key_path: FilePath
    server_names: list[str] = Field(default_factory=list)
    default: bool = False


class ClientCa(StrictModel):
    """The CA that verifies client certificates.

    ca_path: the PEM file.
    """

    ca_path: FilePath


class ListenerTls(StrictModel):
    """TLS for a listener.

    certificates: the server's certificates. With several, each needs `server_names` or `default`.
    client_cert_mode: `request` verifies a client certificate if one is sent; `require` also demands one.
    min_version: the oldest TLS version accepted.
    hot_reload: reload certificate files when they change.
    """

    certificates: Annotated[list[Certificate], Field(min_length=1)]
    client_ca: ClientCa | None = None
    client_cert_mode: ClientCertMode = "none"
    min_version: Literal["tls12", "tls13"] = "tls12"
    hot_reload: bool = True

    @rule
    def _check_certificates(self) -> None:
        if self.client_cert_mode != "none" and self.client_ca is None:
            raise ValueError(f"client_cert_mode {self.client_cert_mode} needs client_ca")
        if len(self.certificates) > 1:
            if any(not c.server_names and not c.default for c in self.certificates):
                raise ValueError("with several certificates, each needs server_names or default: true")
            if sum(c.default for c in self.certificates) > 1:
                raise ValueError("only one certificate can be the default")


class ProxyProtocol(StrictModel):
    """The load balancers whose connections start with a PROXY protocol header.

    trusted_proxies: the CIDRs that must send a v1 or v2 header, whose source becomes the client address.
    """

    trusted_proxies: Annotated[list[Cidr], Field(min_length=1)]


class Listener(StrictModel):
    """An address that accepts requests.

    name: its name in logs and metrics.
    address: a literal `ip:port`.
    protocol: the protocol that it serves.
    filter_chains: the names of the chains that each request passes, in order.
    max_connections: open connections above which new requests get 503.
    downstream_read_timeout_ms: milliseconds between reads of a request body; 10000 if unset.
    downstream_keepalive_timeout_ms: idle milliseconds between requests; 75000 if unset.
    """

    name: Name
    address: Address
    protocol: Literal["http"] = "http"
    filter_chains: Annotated[list[str], Field(min_length=1)]
    tls: ListenerTls | None = None
    max_connections: Annotated[int, Field(ge=1)] | None = None
    downstream_read_timeout_ms: Millis | None = None
    downstream_keepalive_timeout_ms: Millis | None = None
    proxy_protocol: ProxyProtocol | None = None

    @field_validator("address")
    @classmethod
    def _require_ip(cls, address: str) -> str:
        return _require_ip(address)


class FilterEntry(StrictModel):
    """A filter's type and common settings. All other keys are the filter's options.

    filter: the filter's type.
    name: identifies the filter across reloads, so that it keeps its state when moved.
    conditions: the filter runs only if all hold. Security filters cannot have any.
    response_conditions: the filter processes a response only if all hold.
    failure_mode: `open` passes a request on if the filter raises an error. Security filters must be `closed`.
    """

    model_config = ConfigDict(extra="allow", frozen=True, strict=True)

    filter: str
    name: Annotated[str, Field(pattern=r"^[A-Za-z0-9_-]{1,64}$")] | None = None
    conditions: list[Condition] = Field(default_factory=list)
    response_conditions: list[ReplyCondition] = Field(default_factory=list)
    failure_mode: Literal["open", "closed"] = "closed"

    @property
    def options(self) -> dict[str, Any]:
        return self.model_extra or {}


class FilterChain(StrictModel):
    """A sequence of filters.

    name: the name by which listeners refer to it.
    filters: the filters, in the order that they see a request.
    """

    name: Name
    filters: Annotated[list[FilterEntry], Field(min_length=1, max_length=100)]


class Endpoint(StrictModel):
    """One server of a cluster. A bare `host:port` is short for its address.

    address: the server's `host:port`.
    weight: its share of the requests, relative to the other endpoints.
    """

    address: Address
    weight: Annotated[int, Field(ge=1, le=_MAX_WEIGHT)] = 1

    @model_validator(mode="before")
    @classmethod
    def _expand_shorthand(cls, given: Any) -> Any:
        return {"address": given} if isinstance(given, str) else given

    @field_validator("address")
    @classmethod
    def _check_address(cls, address: str) -> str:
        host, port = split_address(address)
        if not _HOST.fullmatch(host) or not port:
            raise ValueError(f"{address!r} is not a valid upstream host:port")
        return address


class ClusterCa(StrictModel):
    """The CA that verifies the upstream, instead of the system's.

    ca_path: the PEM file.
    """

    ca_path: FilePath


class ClientCert(StrictModel):
    """The client certificate for mutual TLS.

    cert_path: the PEM certificate chain.
    key_path: the PEM private key.
    """

    cert_path: FilePath
    key_path: FilePath


class ClusterTls(StrictModel):
    """TLS to the upstream.

    sni: the server name to request and verify; required unless `verify` is false.
    verify: check the upstream's certificate.
    """

    sni: (
        Annotated[str, Field(max_length=253, pattern=r"^[A-Za-z0-9-]{1,63}(\.[A-Za-z0-9-]{1,63})*$")] | None
    ) = None
    verify: bool = True
    ca: ClusterCa | None = None
    client_cert: ClientCert | None = None


class HealthCheck(StrictModel):
    """Health checks of each endpoint.

    type: probe with an HTTP request, or only connect.
    path: the path of an HTTP probe.
    expected_status: the status of a good HTTP probe.
    interval_ms: milliseconds between probes.
    timeout_ms: milliseconds allowed for a probe; less than `interval_ms`.
    healthy_threshold: good probes in a row that restore an endpoint.
    unhealthy_threshold: failed probes in a row that remove an endpoint.
    passive_unhealthy_threshold: failed requests in a row that remove an endpoint; off if unset.
    passive_healthy_threshold: good requests in a row that restore an endpoint; off if unset.
    panic_threshold_percent: below this percentage of healthy endpoints, all get traffic; 0 turns that off.
    """

    type: Literal["http", "tcp"]
    path: str = "/"
    expected_status: Annotated[int, Field(ge=100, le=599)] = 200
    interval_ms: Millis = 5000
    timeout_ms: Millis = 2000
    healthy_threshold: Annotated[int, Field(ge=1)] = 2
    unhealthy_threshold: Annotated[int, Field(ge=1)] = 3
    passive_unhealthy_threshold: Annotated[int, Field(ge=1)] | None = None
    passive_healthy_threshold: Annotated[int, Field(ge=1)] | None = None
    panic_threshold_percent: Annotated[int, Field(ge=0, le=99)] = 0

    @field_validator("path")
    @classmethod
    def _check_path(cls, path: str) -> str:
        if not _HEALTH_PATH.fullmatch(path):
            raise ValueError("must begin with '/' and contain only printable ASCII without spaces")
        return path

    @rule
    def _check_timeout(self) -> None:
        if self.timeout_ms >= self.interval_ms:
            raise ValueError("timeout_ms must be shorter than interval_ms")


class Strategy(StrictModel):
    """A load balancing strategy: a bare name, or `consistent_hash: {...}` with the source of the hash key.

    name: how an endpoint is picked.
    header: the request header that `consistent_hash` hashes; the path is hashed if a request lacks it.
    key: what `consistent_hash` hashes; if unset, `header` or else the path.
    """

    name: StrategyName = "round_robin"
    header: Annotated[str, Field(max_length=256, pattern=r"^[A-Za-z0-9!#$%&'*+.^_`|~-]+$")] | None = None
    key: HashSource | None = None

    @model_validator(mode="before")
    @classmethod
    def _expand_shorthand(cls, given: Any) -> Any:
        if isinstance(given, str):
            return {"name": given}
        if isinstance(given, dict) and "consistent_hash" in given:
            options = {} if given["consistent_hash"] is None else given["consistent_hash"]
            if len(given) > 1 or not isinstance(options, dict) or "name" in options:
                raise ValueError("consistent_hash takes only {header: NAME} or {key: ...}")
            return {"name": "consistent_hash", **options}
        return given

    @rule
    def _check_hash_options(self) -> None:
        if self.name != "consistent_hash" and (self.header is not None or self.key is not None):
            raise ValueError(f"{self.name} takes no header or key: use consistent_hash")
        if self.key == "header" and self.header is None:
            raise ValueError("key: header needs header")
        if self.key not in (None, "header") and self.header is not None:
            raise ValueError(f"key: {self.key} and header contradict each other")
        if self.header is not None and self.header.lower() in _UNHASHABLE_HEADERS:
            raise ValueError(f"the header {self.header} cannot be hashed: the gateway strips it")

    @property
    def hash_source(self) -> HashSource:
        """The source of the consistent_hash key."""
        return self.key or ("path" if self.header is None else "header")


class Cluster(StrictModel):
    """An upstream cluster.

    name: the name by which routes refer to it.
    endpoints: the servers that share its requests.
    connection_timeout_ms: milliseconds for DNS, TCP and TLS; 5000 if unset.
    total_connection_timeout_ms: overrides `connection_timeout_ms`, and must be at least as long.
    first_byte_timeout_ms: milliseconds from sending a request to the response head; 300000 if unset.
    read_timeout_ms: milliseconds between reads of the response; 120000 if unset.
    write_timeout_ms: ignored.
    total_timeout_ms: milliseconds for the whole request; unlimited if unset.
    dns_refresh_ms: the age in milliseconds at which a connection to a DNS name stops being reused.
    idle_timeout_ms: milliseconds that an idle connection stays pooled; 4000 if unset.
    max_connections: connections across all endpoints; further requests get 503.
    max_attempts: endpoints tried for one request.
    host: the upstream Host header; defaults to the SNI, then to the first endpoint.
    """

    name: Name
    endpoints: Annotated[list[Endpoint], Field(min_length=1, max_length=10_000)]
    load_balancer_strategy: Strategy = Strategy()
    connection_timeout_ms: Millis | None = None
    total_connection_timeout_ms: Millis | None = None
    first_byte_timeout_ms: Millis | None = None
    read_timeout_ms: Millis | None = None
    write_timeout_ms: Millis | None = None
    total_timeout_ms: Millis | None = None
    dns_refresh_ms: Millis = 30_000
    idle_timeout_ms: Millis | None = None
    max_connections: Annotated[int, Field(ge=1)] | None = None
    max_attempts: Annotated[int, Field(ge=1, le=10)] = 3
    tls: ClusterTls | None = None
    health_check: HealthCheck | None = None
    host: str | None = None

    @field_validator("endpoints")
    @classmethod
    def _check_unique(cls, endpoints: list[Endpoint]) -> list[Endpoint]:
        if len({e.address for e in endpoints}) != len(endpoints):
            raise ValueError("an endpoint appears twice")
        return endpoints

    @field_validator("host")
    @classmethod
    def _is_authority(cls, host: str | None) -> str | None:
        if host is not None and not _AUTHORITY.fullmatch(host):
            raise ValueError("is not a host name or host:port")
        return host

    @rule
    def _check_limits(self) -> None:
        if (
            self.load_balancer_strategy.name == "consistent_hash"
            and len(self.endpoints) > _MAX_HASH_ENDPOINTS
        ):
            raise ValueError(f"consistent_hash takes at most {_MAX_HASH_ENDPOINTS} endpoints")
        total, one = self.total_connection_timeout_ms, self.connection_timeout_ms
        if total is not None and one is not None and total < one:
            raise ValueError("total_connection_timeout_ms must be at least connection_timeout_ms")


class ClusterDefaults(StrictModel):
    """The timeouts and limits of every cluster from a topology.

    connection_timeout_ms, first_byte_timeout_ms, read_timeout_ms: as in `Cluster`, in milliseconds.
    total_timeout_ms, idle_timeout_ms: as in `Cluster`, in milliseconds.
    max_connections: connections to each cluster; further requests get 503.
    """

    connection_timeout_ms: Millis | None = None
    first_byte_timeout_ms: Millis | None = None
    read_timeout_ms: Millis | None = None
    total_timeout_ms: Millis | None = None
    idle_timeout_ms: Millis | None = None
    max_connections: Annotated[int, Field(ge=1)] | None = None


class TopologyOptions(StrictModel):
    """Clusters and provider routes that the Grid operator renders.

    files: the topology files to load.
    optional: start even if a file does not exist yet.
    certs_dir: the directory with ca.crt, tls.crt and tls.key for mutual TLS.
    credentials_dir: the directory with `<secret>/<key>` for each backend's credential.
    """

    files: Annotated[list[FilePath], Field(min_length=1, max_length=64)]
    optional: bool = False
    certs_dir: FilePath = "/etc/praxis/tls"
    credentials_dir: FilePath = "/run/secrets/grid-credentials"
    cluster_defaults: ClusterDefaults = ClusterDefaults()


class StatusEndpoint(StrictModel):
    """The TLS address at which the operator reads `/status` and pins the site certificate.

    address: a literal `ip:port`.
    """

    address: Address
    tls: ListenerTls

    @field_validator("address")
    @classmethod
    def _require_ip(cls, address: str) -> str:
        return _require_ip(address)


class Admin(StrictModel):
    """Admin addresses.

    address: the loopback or private `ip:port` of the admin endpoints.
    verbose: show endpoint addresses at `/details`.
    readiness_address: the `ip:port` that serves `/readyz` to a traffic manager.
    status: serves `/status` to the operator.
    """

    address: Address
    verbose: bool = False
    readiness_address: Address | None = None
    status: StatusEndpoint | None = None

    @field_validator("address", "readiness_address")
    @classmethod
    def _require_ip(cls, address: str | None) -> str | None:
        return None if address is None else _require_ip(address)


class BodyLimits(StrictModel):
    """Body limits for all listeners.

    max_request_bytes: a request body of more bytes gets 413.
    max_response_bytes: an upstream body of more bytes gets 502 or is cut off; unlimited if unset.
    """

    max_request_bytes: Annotated[int, Field(ge=0, le=1 << 30)] = 10 * 1024 * 1024
    max_response_bytes: Annotated[int, Field(ge=1, le=1 << 40)] | None = None


class Runtime(StrictModel):
    """Process-wide settings.

    threads: the number of worker processes; 0 and 1 both mean a single process.
    work_stealing: ignored.
    upstream_keepalive_pool_size: idle connections kept for each endpoint.
    max_connections: open connections, across all listeners, above which new requests get 503.
    max_memory_bytes: resident bytes of one worker above which new requests get 503.
    max_open_files: the file descriptor limit for `shed_on_fd_pressure`, if lower than the system's.
    shed_on_fd_pressure: give new requests 503 above 95 % of the file descriptor limit.
    busy_polling: spend a whole core while there is traffic, to cut latency.
    log_level: the lowest level in the process log.
    """

    threads: Annotated[int, Field(ge=0, le=64)] = 0
    work_stealing: bool = True
    upstream_keepalive_pool_size: Annotated[int, Field(ge=1)] = 64
    max_connections: Annotated[int, Field(ge=1)] | None = None
    max_memory_bytes: Annotated[int, Field(ge=64 << 20)] | None = None
    max_open_files: Annotated[int, Field(ge=64)] | None = None
    shed_on_fd_pressure: bool = True
    busy_polling: bool = False
    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"

    @property
    def workers(self) -> int:
        return max(1, self.threads)


class InsecureOptions(StrictModel):
    """Options that relax safety checks. Each enabled one is logged at start.

    allow_root, allow_private_health_checks, allow_private_endpoints: ignored.
    allow_public_admin: allow `admin` on any address.
    allow_tls_without_sni: allow a cluster's TLS without `sni`.
    allow_private_upstreams, allow_open_security_filters: ignored.
    """

    allow_root: bool = False
    allow_public_admin: bool = False
    allow_tls_without_sni: bool = False
    allow_private_health_checks: bool = False
    allow_private_endpoints: bool = False
    allow_private_upstreams: bool = False
    allow_open_security_filters: bool = False


class Gateway(StrictModel):
    """The root of the configuration file.

    listeners: the addresses that accept requests.
    filter_chains: the sequences of filters that listeners use.
    clusters: the upstreams that filters route to.
    shutdown_timeout_secs: seconds that requests in flight may take to finish after SIGTERM.
    """

    listeners: Annotated[list[Listener], Field(min_length=1, max_length=1000)]
    filter_chains: list[FilterChain] = Field(default_factory=list, max_length=1000)
    clusters: list[Cluster] = Field(default_factory=list, max_length=10_000)
    topology: TopologyOptions | None = None
    store: StoreOptions | None = None
    admin: Admin | None = None
    body_limits: BodyLimits = BodyLimits()
    runtime: Runtime = Runtime()
    shutdown_timeout_secs: Annotated[int, Field(ge=0, le=86_400)] = 30
    insecure_options: InsecureOptions = InsecureOptions()


def split_address(address: str) -> tuple[str, int]:
    """Split `host:port` or `[v6]:port`. Raises ValueError."""
    if "://" in address:
        raise ValueError(f"{address!r} is a URL; use host:port")
    host, colon, port = address.rpartition(":")
    if colon and not host:
        raise ValueError(f"{address!r} has no host: use 127.0.0.1 for loopback or 0.0.0.0 for all")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError(f"{address!r}: an IPv6 address needs brackets, as in [::1]:8080")
    if not colon or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"{address!r} is not host:port")
    return host, int(port)


def _require_ip(address: str) -> str:
    """Return *address*, or raise ValueError if its host is not an IP address."""
    host, _ = split_address(address)
    try:
        ipaddress.ip_address(host)
    except ValueError:
        raise ValueError(f"{host!r} is not an IP address; a listener cannot bind a host name") from None
    return address
