"""What each kind of resource needs to be made: settled values, nothing left to choose.

Paths are absolute, addresses chosen, names derived. A value that may hold a secret is a Secret,
which shows nothing of itself; only a host's last step before the engine calls `reveal`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from forge.spec.steps import Step


class Secret:
    """A string that must not be seen: str, repr and formatting give `***`, equality works."""

    __slots__ = ("_value",)

    def __init__(self, value: str) -> None:
        self._value = value

    def reveal(self) -> str:
        """The string itself, for the engine's door alone."""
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
    """name: on the engine. subnet: CIDR; on the embedded runtime a block of loopback addresses.
    dynamic: the part of it from which the engine may hand out addresses itself; None: all of it."""

    name: str
    subnet: str
    dynamic: str | None = None


class PullPolicy(StrEnum):
    """When an image is fetched. NEVER: it is made here, and must be present."""

    MISSING = "missing"
    NEVER = "never"


@dataclass(frozen=True, slots=True)
class BuildRecipe:
    """How an image is built. context, file: absolute paths; file None: Containerfile or Dockerfile of
    the context. digest: of all that the build sees, so that a changed file is a difference."""

    context: str
    file: str | None = None
    args: Mapping[str, Secret] = field(default_factory=dict)
    digest: str = ""


@dataclass(frozen=True, slots=True)
class ImageResource:
    """An image by reference.

    reference: as services name it. pull: when to fetch it. process: argv that stands for it on
    the embedded runtime; () runs the service's args as they are; None means there is no mapping.
    build: how it is made; None: it is pulled, or there.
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
    """bind: an IP address of the host (IPv4 or IPv6), 0.0.0.0 where the file names none. TCP."""

    bind: str
    host: int
    container: int


@dataclass(frozen=True, slots=True)
class Mount:
    """source: absolute path on this machine; made, as a directory, when create is True and it is
    missing. target: absolute path the program sees."""

    source: str
    target: str
    read_only: bool = False
    create: bool = False


class ProbeType(StrEnum):
    TCP = "tcp"
    HTTP = "http"
    EXEC = "exec"


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """port: inside the service (tcp, http). path: for http, which wants a status of 200 to 399.
    command: for exec, which wants exit code 0. A service is unhealthy after `retries` failures in
    a row, counted once start_period_s has passed since its start."""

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

    name: as in forge.yaml. container: its name on the engine. image: its reference. process: the
    argv that stands for the image on the embedded runtime (see ImageResource.process).
    network_name: None unless network is ENVIRONMENT. address: its own on the lab network, None on
    the host's or the default network of an engine; always set on the embedded runtime.
    inherit_host_group: the service's process also gets the group of the state directory.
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


Resource = NetworkResource | ImageResource | ServiceResource


class Driver(StrEnum):
    """Who makes a cluster. EXISTING: nobody; it is there, and stays."""

    KIND = "kind"
    EMBEDDED = "embedded"
    EXISTING = "existing"


@dataclass(frozen=True, slots=True)
class ClusterResource:
    """One Kubernetes cluster.

    name: as in forge.yaml. full_name: what kind, or the embedded daemon, calls it. context: of the
    user's kubeconfig, for EXISTING. network: the engine's network its nodes join, None: the engine's
    default one. block: CIDR of loopback addresses that is the cluster's own, for EMBEDDED. pool: its
    load-balancer addresses as `first-last`, None where it has none. images: reference -> argv that
    stands for it, for EMBEDDED; changing it changes nothing in the cluster, which reads it anew.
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


@dataclass(frozen=True, slots=True)
class PinnedFile:
    """A manifest by address or absolute path. sha256: of its bytes, always set with url."""

    url: str | None = None
    path: str | None = None
    sha256: str | None = None


@dataclass(frozen=True, slots=True)
class BalancerResource:
    """How the Services of one cluster get addresses. pool: `first-last`. manifest: what installs
    MetalLB, None where nothing need be installed (the embedded cluster does it itself)."""

    cluster: str
    pool: str
    manifest: PinnedFile | None = None


@dataclass(frozen=True, slots=True)
class LoadResource:
    """An image that must be on every node of a cluster. full_name: what kind calls the cluster."""

    reference: str
    cluster: str
    full_name: str = ""


@dataclass(frozen=True, slots=True)
class AuthorityResource:
    """A certificate authority. directory: absolute path; ca.crt is written there. lifetime_s: seconds."""

    name: str
    common_name: str
    organization: str | None
    lifetime_s: float
    directory: str


@dataclass(frozen=True, slots=True)
class LeafResource:
    """A certificate and its key: tls.crt, tls.key (0600) and ca.crt in directory (absolute path)."""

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


@dataclass(frozen=True, slots=True)
class LeafSecretResource:
    """A leaf as a Secret of type kubernetes.io/tls with ca.crt, in a cluster."""

    leaf: str
    cluster: str
    secret: str
    namespace: str


@dataclass(frozen=True, slots=True)
class SecretResource:
    """A generated secret. encoding: `raw`, `hex` or `base64` of `bytes` random bytes."""

    name: str
    bytes: int
    encoding: str
    path: str


@dataclass(frozen=True, slots=True)
class StepResource:
    """One step of a stack in one cluster, its templates unrendered.

    cluster, stack: names in forge.yaml. index: place in the stack, from 1. step: as the file has it.
    reads: captures it needs, as (cluster, key). writes: the captures it makes in its own cluster.
    scope: what its templates lead to, complete once it is settled. root: spec.root. contexts: cluster ->
    the name of its context in what commands see; its own first. embedded: whether its cluster is.
    others: the other steps of the cluster, each complete; asked for when objects are dropped.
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
    others: Callable[[], Sequence[StepResource]] = field(default=tuple, repr=False, compare=False)


LabResource = (
    ClusterResource
    | BalancerResource
    | LoadResource
    | AuthorityResource
    | LeafResource
    | LeafSecretResource
    | SecretResource
    | StepResource
)
