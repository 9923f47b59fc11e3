"""Resolved resource definitions, with absolute paths, allocated addresses and derived names.

Class and field names are hashed into stored fingerprints and must not change. Sensitive values are wrapped
in `Secret`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from forge.plan.impairment import LinkResource

if TYPE_CHECKING:
    from forge.plan.context_copies import ContextCopy
    from forge.spec.steps import Step


HASHED_IF_SET = {"hashed_if_set": True}
"""Field metadata: the default is left out of fingerprints, so that adding a field replaces nothing."""
NOT_HASHED = {"hashed": False}
"""Field metadata: it follows from fields that are hashed."""


class Secret:
    """A sensitive string that prints as `***` but still compares by value."""

    __slots__ = ("_value",)

    def __init__(self, value: str) -> None:
        self._value = value

    def reveal(self) -> str:
        """Return the plain value. Call this only to hash it or pass it to the runtime."""
        return self._value

    def __repr__(self) -> str:
        return "***"

    __str__ = __repr__

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Secret) and self._value == other._value

    def __hash__(self) -> int:
        return hash((Secret, self._value))


@dataclass(frozen=True, slots=True)
class NetworkResource:
    """The lab network.

    subnet: CIDR, a loopback range on embedded. dynamic: the range from which the engine assigns addresses;
    None for the whole subnet. ipv6: it is created with an IPv6 subnet too.
    """

    name: str
    subnet: str
    dynamic: str | None = None
    ipv6: bool = field(default=False, metadata=HASHED_IF_SET)


class PullPolicy(StrEnum):
    """When to pull an image. With NEVER it must already be present."""

    MISSING = "missing"
    NEVER = "never"


@dataclass(frozen=True, slots=True)
class LiveRule:
    """source: a path in the build context, or empty for all of it. restart: patterns such as `service/db`.

    exclude: .dockerignore patterns for the files that it does not map.
    """

    source: str
    target: str
    restart: tuple[str, ...]
    exclude: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)


@dataclass(frozen=True, slots=True)
class LiveSources:
    """A build's inputs, divided for live updates.

    files: the digest of each file that a rule maps. other_inputs: a keyed hash of everything else.
    is_rebuilt: this run builds in full, whatever has changed. copies: how the build uses its context.
    """

    rules: tuple[LiveRule, ...]
    files: Mapping[str, str]
    other_inputs: str
    is_rebuilt: bool = False
    copies: tuple[ContextCopy, ...] = field(default=(), metadata=NOT_HASHED)


@dataclass(frozen=True, slots=True)
class BuildRecipe:
    """Inputs of an image build.

    context, file: absolute paths; `file` defaults to the context's Containerfile or Dockerfile. digest:
    hash of the build's files, apart from those in `live`. target: the stage to build; None for the last.
    parents: the images that it is built from.
    """

    context: str
    file: str | None = None
    args: Mapping[str, Secret] = field(default_factory=dict)
    digest: str = ""
    target: str | None = field(default=None, metadata=HASHED_IF_SET)
    live: LiveSources | None = field(default=None, metadata=HASHED_IF_SET)
    parents: tuple[str, ...] = field(default=(), repr=False, metadata=NOT_HASHED)


@dataclass(frozen=True, slots=True)
class ImageResource:
    """A container image.

    process: the argv that replaces it on the embedded runtime; () runs the service's args directly, and
    None means unmapped. build: None if it is pulled or already present.
    """

    reference: str
    pull: PullPolicy = PullPolicy.MISSING
    process: tuple[str, ...] | None = None
    build: BuildRecipe | None = None


class NetworkMode(StrEnum):
    """ENVIRONMENT: the lab network. HOST: the host's own. NONE: the engine's default network."""

    ENVIRONMENT = "environment"
    HOST = "host"
    NONE = "none"


class RestartPolicy(StrEnum):
    NO = "no"
    ON_FAILURE = "on-failure"
    ALWAYS = "always"
    UNLESS_STOPPED = "unless-stopped"


@dataclass(frozen=True, slots=True)
class PortBinding:
    """A published port. `bind` is an IPv4 or IPv6 host address, 0.0.0.0 by default."""

    bind: str
    host: int
    container: int
    protocol: str = field(default="tcp", metadata=HASHED_IF_SET)

    @property
    def endpoint(self) -> str:
        """The host side as ADDRESS:PORT."""
        return f"[{self.bind}]:{self.host}" if ":" in self.bind else f"{self.bind}:{self.host}"

    @property
    def target(self) -> str:
        """The container side: `80` or `53/udp`."""
        return str(self.container) if self.protocol == "tcp" else f"{self.container}/{self.protocol}"


@dataclass(frozen=True, slots=True)
class Mount:
    """A mount of a service.

    create: a missing source is created as a directory. volume: the source is an engine volume.
    is_foreign: the source is outside the lab, such as a socket, so the image's user is kept.
    """

    source: str
    target: str
    read_only: bool = False
    create: bool = False
    volume: bool = False
    is_foreign: bool = False


class ProbeType(StrEnum):
    TCP = "tcp"
    HTTP = "http"
    EXEC = "exec"
    IMAGE = "image"


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """A service's health check.

    `port` is the container port. HTTP passes on status 200 to 399, exec on exit code 0. The service is
    unhealthy after `retries` consecutive failures past `start_period_s`.
    """

    type: ProbeType
    port: int = 0
    path: str = "/"
    command: tuple[str, ...] = ()
    interval_s: float = 1.0
    timeout_s: float = 1.0
    retries: int = 3
    start_period_s: float = 0.0


@dataclass(frozen=True, slots=True)
class ServiceResource:
    """A standalone service.

    container: its name on the engine. process: see `ImageResource`. network_name: set only for ENVIRONMENT.
    address: its lab network address, if attached; always set on embedded. inherit_host_group: add the state
    directory's group to the process.
    """

    name: str
    container: str
    image: str
    process: tuple[str, ...] | None = None
    pull: PullPolicy = PullPolicy.MISSING
    args: tuple[str, ...] = ()
    env: Mapping[str, Secret] = field(default_factory=dict)
    mounts: tuple[Mount, ...] = ()
    ports: tuple[PortBinding, ...] = ()
    network: NetworkMode = NetworkMode.NONE
    network_name: str | None = None
    address: str | None = None
    restart: RestartPolicy = RestartPolicy.NO
    health: HealthCheck | None = None
    inherit_host_group: bool = False
    entrypoint: tuple[str, ...] | None = field(default=None, metadata=HASHED_IF_SET)
    user: str | None = field(default=None, metadata=HASHED_IF_SET)
    working_dir: str | None = field(default=None, metadata=HASHED_IF_SET)
    shm_bytes: int | None = field(default=None, metadata=HASHED_IF_SET)

    @property
    def tcp_ports(self) -> tuple[PortBinding, ...]:
        return tuple(port for port in self.ports if port.protocol == "tcp")


@dataclass(frozen=True, slots=True)
class DiskResource:
    """A named volume with a size, in bytes."""

    size: int


Resource = NetworkResource | ImageResource | ServiceResource | DiskResource


class Driver(StrEnum):
    """How a cluster is provisioned. Forge neither creates nor deletes an EXISTING one."""

    KIND = "kind"
    EMBEDDED = "embedded"
    EXISTING = "existing"


@dataclass(frozen=True, slots=True)
class ClusterResource:
    """A Kubernetes cluster.

    name: as in forge.yaml. full_name: its name in kind or the embedded daemon. context: the user's
    kubeconfig context (EXISTING). network: the engine network of its nodes, None for the default. block:
    its loopback CIDR (EMBEDDED). pool: load-balancer range as `first-last`. images: image reference -> argv
    (EMBEDDED), reloaded without recreating the cluster. kubeconfig: absolute path of the file that has its
    context, if not the user's (EXISTING). is_late: a step writes that file. loads: the images that go onto
    its nodes (KIND).
    """

    name: str
    full_name: str
    driver: Driver
    context: str | None = None
    control_planes: int = 1
    workers: int = 0
    node_image: str | None = None
    kind_config: Mapping[str, Any] = field(default_factory=dict)
    network: str | None = None
    block: str | None = None
    pool: str | None = None
    images: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    kubeconfig: str | None = field(default=None, metadata=HASHED_IF_SET)
    is_late: bool = field(default=False, metadata=HASHED_IF_SET)
    loads: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)


@dataclass(frozen=True, slots=True)
class PinnedFile:
    """A manifest at a URL or absolute path. A URL always has a `sha256`."""

    url: str | None = None
    path: str | None = None
    sha256: str | None = None


@dataclass(frozen=True, slots=True)
class BalancerResource:
    """A cluster's load balancer. pool: `first-last`. manifest: installs MetalLB; None on embedded."""

    cluster: str
    pool: str
    manifest: PinnedFile | None = None


@dataclass(frozen=True, slots=True)
class FlatMember:
    """A cluster of a flat network, with the CIDRs of its pods and Services."""

    name: str
    pods: str
    services: str


@dataclass(frozen=True, slots=True)
class RoutesResource:
    """A cluster's routes to its peers. subnet, zone: the lab's. has_cni: pods run before any step does."""

    own: FlatMember
    peers: tuple[FlatMember, ...]
    subnet: str
    zone: str
    has_cni: bool


@dataclass(frozen=True, slots=True)
class RegistryRoute:
    """An image's two names in the local registry: the engine pushes to one, and nodes pull the other."""

    push: str
    pull: str


@dataclass(frozen=True, slots=True)
class LoadResource:
    """An image that must be on every node of a cluster, or in a registry for an existing one.

    full_name: what kind calls the cluster. via: set if it goes through the local registry. push: the
    reference to push it to instead of loading it.
    """

    reference: str
    cluster: str
    full_name: str = ""
    via: RegistryRoute | None = field(default=None, metadata=HASHED_IF_SET)
    push: str | None = field(default=None, metadata=HASHED_IF_SET)


@dataclass(frozen=True, slots=True)
class MirrorsResource:
    """The lab's registries as a KIND cluster sees them.

    hosts: registry -> its hosts.toml. discovery: the KEP-1755 description of the local registry, if any.
    """

    cluster: str
    full_name: str
    hosts: Mapping[str, str]
    discovery: str | None = None


@dataclass(frozen=True, slots=True)
class AuthorityResource:
    """A certificate authority. directory: absolute path; ca.crt is written there. lifetime_s: seconds.

    parent: the authority that signs it; None for a root. path_length: levels of authorities below it.
    """

    name: str
    common_name: str
    organization: str | None
    lifetime_s: float
    directory: str
    parent: str | None = field(default=None, metadata=HASHED_IF_SET)
    path_length: int = field(default=0, metadata=HASHED_IF_SET)


@dataclass(frozen=True, slots=True)
class LeafResource:
    """A certificate and its key: tls.crt, tls.key (0600) and ca.crt in directory (absolute path).

    reads: the template paths in its names.
    """

    name: str
    authority: str
    common_name: str
    organization: str | None
    dns: tuple[str, ...]
    ip: tuple[str, ...]
    uri: tuple[str, ...]
    usages: tuple[str, ...]
    lifetime_s: float
    directory: str
    reads: tuple[tuple[str, ...], ...] = field(default=(), metadata=HASHED_IF_SET)


@dataclass(frozen=True, slots=True)
class LeafSecretResource:
    """A certificate and its key as a Secret. With `authority_format`, `leaf` names an authority."""

    leaf: str
    cluster: str
    secret: str
    namespace: str
    authority_format: str | None = field(default=None, metadata=HASHED_IF_SET)
    metadata: Mapping[str, Mapping[str, str]] | None = field(default=None, metadata=HASHED_IF_SET)


@dataclass(frozen=True, slots=True)
class SecretResource:
    """A generated secret of `bytes` random bytes, encoded as `raw`, `hex` or `base64`."""

    name: str
    bytes: int
    encoding: str
    path: str


@dataclass(frozen=True, slots=True)
class StepResource:
    """A stack step in one cluster. Its templates stay unrendered until the values they read exist.

    index: position in the stack, from 1. reads: captures it needs, as (cluster, key). writes: capture keys
    it sets. scope: template variables. root: spec.root. contexts: cluster -> kubeconfig context for
    commands, its own first. embedded: whether its cluster is. cluster_steps: returns all steps of its
    cluster, in order. sources: the template paths that it reads under `clusters` and `authorities`.
    key: the lab's, for hashes that may cover a secret.
    """

    cluster: str
    stack: str
    index: int
    step: Step
    reads: tuple[tuple[str, str], ...] = ()
    writes: tuple[str, ...] = ()
    scope: Mapping[str, object] = field(default_factory=dict, repr=False)
    root: str = "."
    contexts: Mapping[str, str] = field(default_factory=dict)
    embedded: bool = False
    cluster_steps: Callable[[], Sequence[StepResource]] = field(default=tuple, repr=False, compare=False)
    sources: tuple[tuple[str, ...], ...] = ()
    key: bytes = field(default=b"", repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class ServiceTarget:
    """A TCP port of a Kubernetes Service.

    namespace: None for the context's. port: its number or name; None for the only one. direct: its pods
    listen on this machine, as those of an embedded cluster do.
    """

    cluster: str
    service: str
    namespace: str | None = None
    port: int | str | None = None
    direct: bool = False

    def __str__(self) -> str:
        name = "/".join(filter(None, (self.cluster, self.namespace, self.service)))
        return f"{name}:{self.port}" if self.port else name


@dataclass(frozen=True, slots=True)
class ForwardResource:
    """A port of this machine that leads to a Service."""

    name: str
    target: ServiceTarget
    bind: str
    port: int

    @property
    def endpoint(self) -> str:
        return PortBinding(self.bind, self.port, 0).endpoint


LabResource = (
    ClusterResource
    | ForwardResource
    | BalancerResource
    | RoutesResource
    | LinkResource
    | LoadResource
    | MirrorsResource
    | AuthorityResource
    | LeafResource
    | LeafSecretResource
    | SecretResource
    | StepResource
)
