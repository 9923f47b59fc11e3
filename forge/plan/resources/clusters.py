"""Clusters, their load balancers and their stack steps."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from forge.plan.resources.fields import HASHED_IF_SET

if TYPE_CHECKING:
    from forge.spec.stacks import Step


class Driver(StrEnum):
    """How a cluster is provisioned. Forge neither creates nor deletes an EXISTING one."""

    KIND = "kind"
    EMBEDDED = "embedded"
    EXISTING = "existing"


@dataclass(frozen=True, slots=True)
class ClusterResource:
    """A Kubernetes cluster.

    Attributes:
        name: As in forge.yaml.
        full_name: Its name in kind or the embedded daemon.
        context: The user's kubeconfig context (EXISTING).
        network: The engine network of its nodes, None for the default.
        block: Its loopback CIDR (EMBEDDED).
        pool: load-balancer range as `first-last`.
        images: Image reference -> argv (EMBEDDED), reloaded without recreating the cluster.
        kubeconfig: Absolute path of the file that has its context, if not the user's (EXISTING).
        is_late: A step writes that file.
        loads: The images that go onto its nodes (KIND).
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
    """The location of a manifest file: a URL with its `sha256` checksum, or an absolute path."""

    url: str | None = None
    path: str | None = None
    sha256: str | None = None


@dataclass(frozen=True, slots=True)
class BalancerResource:
    """A cluster's load balancer.

    Attributes:
        pool: `first-last`.
        manifest: Installs MetalLB; None on embedded.
    """

    cluster: str
    pool: str
    manifest: PinnedFile | None = None


@dataclass(frozen=True, slots=True)
class StepResource:
    """A stack step in one cluster. Its templates stay unrendered until the values they read exist.

    Attributes:
        index: Position in the stack, from 1.
        reads: Captures it needs, as (cluster, key).
        writes: Capture keys it sets.
        scope: Template variables.
        root: Spec.root.
        contexts: Cluster -> kubeconfig context for commands, its own first.
        embedded: Whether its cluster is an embedded one.
        cluster_steps: Returns all steps of its cluster, in order.
        sources: The template paths that it reads under `clusters` and `authorities`.
        key: The lab's random key, for hashes that may cover a secret.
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
