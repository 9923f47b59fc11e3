"""Pydantic models of upstream clusters, whether written in the file or rendered as a topology."""

import re
from typing import Annotated, Any, Literal

from pydantic import Field, field_validator, model_validator

from edge.config.expand import Address, FilePath
from edge.config.proxy_url import ProxySetting
from edge.config.strict import StrictModel, rule
from edge.config.values import Millis, Name, split_address
from grid.contract.inference import ALIVE_PATH

_LABEL = r"[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?"  # RFC 1035, 2.3.4
_HOST = re.compile(rf"(?!.{{254}}){_LABEL}(?:\.{_LABEL})*|[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*")
_AUTHORITY = re.compile(rf"(?!.{{260}})(?:{_LABEL}(?:\.{_LABEL})*|\[[0-9A-Fa-f:.]+\])(?::[0-9]{{1,5}})?")
_HEALTH_PATH = re.compile(r"/[!-~]*")
StrategyName = Literal["round_robin", "least_connections", "p2c", "consistent_hash"]
HashSource = Literal["header", "path", "client_address", "session"]

_MAX_WEIGHT = 65_535
_MAX_HASH_ENDPOINTS = 1000  # every request scores all endpoints
_UNHASHABLE_HEADERS = frozenset(
    ("connection", "content-length", "host", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade")
)  # the engine strips these before filters and load balancers run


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


def _check_health_path(path: str) -> str:
    if not _HEALTH_PATH.fullmatch(path):
        raise ValueError("must begin with '/' and contain only printable ASCII without spaces")
    return path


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

    _check_path = field_validator("path")(_check_health_path)

    @rule
    def _check_timeout(self) -> None:
        if self.timeout_ms >= self.interval_ms:
            raise ValueError("timeout_ms must be shorter than interval_ms")


class FreezeCheck(StrictModel):
    """A GET to a server at which a request has waited 3 s without output. Any status or output answers it.

    After 30 s without an answer, the cluster is `down` until it answers.

    path: the path of the GET. Behind a proxy, it must lead to the server itself.
    ends_requests: also end the waiting requests then, if `grid_route` has another candidate for them. Set it
        only for a server that answers HTTP while its model is busy.
    """

    path: str = ALIVE_PATH
    ends_requests: bool = False

    _check_path = field_validator("path")(_check_health_path)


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
    read_timeout_ms: milliseconds between reads of the response. If unset 120000, and a stream has at
        least `first_byte_timeout_ms` for its first event.
    write_timeout_ms: ignored.
    total_timeout_ms: milliseconds for the whole request; unlimited if unset.
    dns_refresh_ms: the age in milliseconds at which a connection to a DNS name stops being reused.
    idle_timeout_ms: milliseconds that an idle connection stays pooled; 4000 if unset.
    max_connections: connections across all endpoints; further requests get 503.
    max_attempts: endpoints tried for one request.
    host: the upstream Host header; defaults to the SNI, then to the first endpoint.
    proxy: with `tls`, the `http://` proxy to tunnel through. `environment` takes it from HTTPS_PROXY,
        except for NO_PROXY, private addresses and names without a dot.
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
    freeze_check: FreezeCheck | None = None
    host: str | None = None
    proxy: ProxySetting | None = None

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
        if self.proxy is not None and self.tls is None:
            raise ValueError("proxy needs tls")
        if self.freeze_check is not None and len(self.endpoints) > 1:
            raise ValueError("freeze_check needs a single endpoint: use a health_check of type http instead")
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
