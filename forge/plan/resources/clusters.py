"""The desired settings of clusters, their load balancers and their stack steps, as dataclasses."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from forge.plan.resources.fields import HASHED_AS_EMPTY, HASHED_IF_SET, NOT_HASHED, made_from
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.spec.stacks import Step


class Driver(StrEnum):
    """How a cluster is provisioned. Forge neither creates nor deletes an EXISTING one."""

    KIND = "kind"
    EMBEDDED = "embedded"
    EXISTING = "existing"


class ClusterResource(Frozen):
    """The desired settings of a Kubernetes cluster.

    A field marked with a driver, such as (KIND), is used only by that driver.

    Attributes:
        name: The cluster's name in forge.yaml.
        full_name: The cluster's name in kind or in the embedded daemon.
        context: The user's kubeconfig context (EXISTING).
        network: The engine network of the nodes, or None for the default one.
        block: The cluster's CIDR of loopback addresses (EMBEDDED).
        pool: The load balancer's address range, as `first-last`.
        images: The command that runs in place of each image (EMBEDDED). A change does not recreate the
            cluster.
        kubeconfig: The absolute path of the file that has `context`, if not the user's kubeconfig (EXISTING).
        is_late: True if a stack step writes the `kubeconfig` file, so that it exists only after that step.
        loads: The images to load onto the nodes (KIND).
        chosen_context: The name that forge.yaml gives to its context (KIND, EMBEDDED).
    """

    name: str
    full_name: str
    driver: Driver
    context: str | None = None
    control_planes: int = field(default=1, metadata=made_from("nodes"))
    workers: int = field(default=0, metadata=made_from("nodes"))
    node_image: str | None = None
    kind_config: Mapping[str, Any] = field(
        default_factory=dict, metadata=made_from("kind_config", "ports", "flat_network")
    )
    network: str | None = None
    block: str | None = None
    pool: str | None = field(default=None, metadata=HASHED_AS_EMPTY)
    images: Mapping[str, tuple[str, ...]] = field(default_factory=dict, metadata=HASHED_AS_EMPTY)
    kubeconfig: str | None = field(default=None, metadata=HASHED_IF_SET)
    is_late: bool = field(default=False, metadata=HASHED_IF_SET)
    loads: tuple[str, ...] = field(default=(), metadata=NOT_HASHED)
    chosen_context: str | None = field(default=None, metadata=NOT_HASHED)

    @property
    def own_context(self) -> str:
        """The name of the context in the private kubeconfig (KIND, EMBEDDED)."""
        if self.chosen_context is not None:
            return self.chosen_context
        # A lab without a prefix promises kind's own context names.
        is_like_kind = self.driver is Driver.KIND or self.full_name == self.name
        return f"kind-{self.full_name}" if is_like_kind else self.full_name


class PinnedFile(Frozen):
    """The location of a manifest file: a URL with its `sha256` checksum, or an absolute path."""

    url: str | None = None
    path: str | None = None
    sha256: str | None = None


class BalancerResource(Frozen):
    """A cluster's load balancer.

    Attributes:
        pool, more_pools: The first range of IP addresses that it hands out, as `first-last`, and the others.
        manifest: The manifest that installs MetalLB, or None for an embedded cluster, which needs none.
    """

    cluster: str
    pool: str
    manifest: PinnedFile | None = None
    more_pools: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)


class StepResource(Frozen):
    """A stack step in one cluster. Its templates stay unrendered until the values they read exist.

    Attributes:
        index: The step's position in its stack, from 1.
        reads: The captures that the step needs, as (cluster, key).
        writes: The keys of the captures that the step sets.
        scope: The variables that its templates can use.
        root: The value of `spec.root` in forge.yaml.
        contexts: Cluster -> kubeconfig context for the step's commands, with its own cluster first.
        embedded: True if the step's cluster is an embedded one.
        cluster_steps: Returns all steps of the same cluster, in order.
        sources: The template variables under `clusters` and `authorities` that the step reads, as paths.
        key: The lab's random key, for hashes that may cover a secret.
        allows_unchecked_rules: True if the cluster accepts objects whose CEL rules cannot be checked.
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
    allows_unchecked_rules: bool = False
