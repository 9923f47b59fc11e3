"""Pydantic models of the gateway configuration.

Clusters are in `edge.config.clusters`, cross-object rules in `edge.config.load`, and filter options beside
each filter. Durations are milliseconds unless the field name says seconds.
"""

from typing import Annotated, Any, Literal

from pydantic import ConfigDict, Field, field_validator

from edge.config.clusters import Cluster, TopologyOptions
from edge.config.conditions import Condition, ReplyCondition
from edge.config.expand import Address, FilePath
from edge.config.networks import Cidr
from edge.config.store import StoreOptions
from edge.config.strict import StrictModel, rule
from edge.config.values import Millis, Name, require_ip
from grid.contract.inference import MAX_REQUEST_BYTES

ClientCertMode = Literal["none", "request", "require"]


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
    stream_keepalive_ms: milliseconds of silence after which an event stream gets a comment line, so that
        proxies in front of the gateway keep it open; never if unset.
    keepalive_before_headers: also while a stream waits in the queue or for the upstream's headers. It then
        has status 200, so a later failure becomes an error event, which SDKs do not retry.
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
    stream_keepalive_ms: Millis | None = None
    keepalive_before_headers: bool = False

    @rule
    def _check_keepalive(self) -> None:
        if self.keepalive_before_headers and self.stream_keepalive_ms is None:
            raise ValueError("keepalive_before_headers needs stream_keepalive_ms")

    _require_ip = field_validator("address")(require_ip)


class FilterEntry(StrictModel):
    """A filter's type and common settings. All other keys are the filter's options.

    filter: the filter's type.
    name: identifies the filter across reloads, so that it keeps its state when moved.
    conditions: the filter runs only if all hold. Security filters cannot have any.
    response_conditions: the filter processes a response only if all hold.
    failure_mode: `open` passes a request on if the filter raises an error. Security filters must be `closed`.
    """

    model_config = ConfigDict(extra="allow")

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


class StatusEndpoint(StrictModel):
    """The TLS address at which the operator reads `/status` and pins the site certificate.

    address: a literal `ip:port`.
    """

    address: Address
    tls: ListenerTls

    _require_ip = field_validator("address")(require_ip)


class Admin(StrictModel):
    """Admin addresses.

    address: the `ip:port` of the admin endpoints: loopback, private or `POD_IP`.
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
        return None if address is None else require_ip(address)


class BodyLimits(StrictModel):
    """Body limits for all listeners.

    max_request_bytes: a request body of more bytes gets 413.
    max_response_bytes: an upstream body of more bytes gets 502 or is cut off; unlimited if unset.
    """

    max_request_bytes: Annotated[int, Field(ge=0, le=1 << 30)] = MAX_REQUEST_BYTES
    max_response_bytes: Annotated[int, Field(ge=1, le=1 << 40)] | None = None


class Runtime(StrictModel):
    """Process-wide settings.

    threads: the number of worker processes; 0 and 1 both mean a single process.
    work_stealing: ignored.
    upstream_keepalive_pool_size: idle connections kept for each endpoint.
    max_connections: open connections, across all listeners, above which new requests get 503.
    max_memory_bytes: resident bytes of one worker above which new requests get 503.
    max_buffered_bytes: bytes of all request bodies in memory, above which a request gets 503. If unset,
        200 MiB, and at most a quarter of `max_memory_bytes`. Workers divide it, but each has room for one
        request of `max_request_bytes`.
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
    max_buffered_bytes: Annotated[int, Field(ge=1 << 20, le=1 << 40)] | None = None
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
