"""The protocols that resource kinds implement, and the contexts passed to them.

Kinds are modules in forge/kinds, registered in forge/catalog.py. They do not observe: the host does that
once for all kinds, because one engine query is faster than many.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import AbstractContextManager
from dataclasses import field
from typing import TYPE_CHECKING, Any, Protocol, runtime_checkable

from forge.plan.data_safety.deletion_policy import DeletionPolicy
from forge.plan.facts import RuntimeFacts
from forge.plan.interfaces.clusters import Balancers, Clusters, Images
from forge.plan.interfaces.containers import Containers
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.forwards import Forwards
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.jobs import JobHistory
from forge.plan.interfaces.key_material import KeyMaterial
from forge.plan.interfaces.kube import Kube, KubeOpener
from forge.plan.interfaces.links import Links
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.tools import Tools
from forge.plan.objects import CommandEdit, HelmRelease, ObjectRef, StepOutput
from forge.plan.runtimes import RuntimeTraits, traits_of
from forge.plan.values import Allocation, Change, Desired, Key, Observed, Owner, Recorded
from praxis_frozen import Frozen

if TYPE_CHECKING:  # importing the pydantic models is slow
    from forge.spec.model import Environment


class PlanContext(Frozen):
    """Inputs for computing the desired state.

    Attributes:
        root: Absolute base of the paths in forge.yaml.
        state_dir: Absolute path of `.forge`.
        runtime: The runtime's name, such as `docker` or `embedded`.
        files: Access to the lab's files, or None if the caller needs only the resources' names and order.
        key: The lab's random HMAC key, for fingerprints that may cover a secret.
        default_platform: The user's DOCKER_DEFAULT_PLATFORM.
        test_suffix: In a lab that tests started, what sets its own volumes apart from kept ones.
        shared_volumes: The volumes that get no such suffix.
    """

    root: str
    state_dir: str
    runtime: str
    allocation: Allocation
    facts: RuntimeFacts = field(default_factory=RuntimeFacts)
    files: Files | None = None
    key: bytes = field(default=b"", repr=False)
    default_platform: str | None = None
    test_suffix: str = ""
    shared_volumes: frozenset[str] = frozenset()

    @property
    def traits(self) -> RuntimeTraits:
        return traits_of(self.runtime)


class ApplyResult(Frozen):
    """The result of applying a resource, to be stored in the state file as a `Recorded`.

    Attributes:
        id: The resource's id in the engine or, for a resource inside a cluster, that cluster's id.
        fingerprint: The fingerprint to record, or None to record the desired one.
        leftovers: The objects that a step has stopped declaring but could not prune yet, because another step
            may adopt them.
    """

    id: str
    fingerprint: str | None = None
    captures: Mapping[str, str] = field(default_factory=dict)
    objects: tuple[ObjectRef, ...] = ()
    releases: tuple[HelmRelease, ...] = ()
    expires_at: float | None = None
    outputs: tuple[StepOutput, ...] = ()
    leftovers: ApplyIntent | None = None
    edits: tuple[CommandEdit, ...] = ()


class ApplyIntent(Frozen):
    """The Kubernetes objects, Helm releases and outputs that a resource may have created in a cluster.

    They are recorded before they are created, so that they can be cleaned up after a failure. `cluster` is
    the cluster's id.
    """

    cluster: str
    objects: tuple[ObjectRef, ...] = ()
    releases: tuple[HelmRelease, ...] = ()
    outputs: tuple[StepOutput, ...] = ()


class ApplyContext(Frozen):
    """Adapters, callbacks and recorded state for applying or removing one resource.

    Attributes:
        facts, records: Return the current runtime values and state records.
        previous, installed, outputs: The objects, Helm releases and outputs that this resource created
            earlier.
        known: The Helm releases that the state records for the resource's whole cluster.
        intend: Records objects in the state before they are created, so that a partial failure leaks none.
        cache: A dictionary that the resources of one run share.
        apply_links: Applies the recorded links, and also checks the rules of the given clusters and services.
        deletions: The policy that allows or refuses each deletion. The default lets no data be lost.
        is_live_update: True if a service is replaced for a live update, so that its old process gets only a
            short grace period.
        secrets: Returns the values to mask in a command's output, before its lines are truncated.
        read_clusters: Adds the clusters' Secrets to *secrets*. If it cannot, it returns the notice to show in
            place of a command's output.
        note: Prints a permanent line, whereas the next *progress* message replaces the last.
        desired: The desired state of all resources of the run.
        crashing_pods: Returns a cluster's StatefulSet pods that were crashing before the run, by UID.
        is_untouched: Returns whether a step is merely repeated: neither it, nor its objects, nor an earlier
            step of its stack has changed.
        is_pending: Returns whether the run has an action on a resource that has yet to succeed.
        note_stray_writes: Tells the run that a step has changed other objects than its own.
        restart_readers: Restarts the workloads whose inputs a step has changed so far, and waits for them.
    """

    host: Host
    owner: Owner
    progress: Progress
    cancel: Cancel
    lab: LabAdapters
    facts: Callable[[], RuntimeFacts]
    previous: tuple[ObjectRef, ...] = ()
    outputs: tuple[StepOutput, ...] = ()
    installed: tuple[HelmRelease, ...] = ()
    known: Collection[HelmRelease] = frozenset()
    intend: Callable[[ApplyIntent], None] = lambda _: None
    records: Callable[[], Mapping[Key, Recorded]] = dict
    cache: dict[str, Any] = field(default_factory=dict)
    apply_links: Callable[[Collection[Key]], None] = lambda _: None
    deletions: DeletionPolicy = field(default_factory=DeletionPolicy)
    is_live_update: bool = False
    secrets: Callable[[], Collection[str]] = tuple
    read_clusters: Callable[[], str] = str
    note: Callable[[str], None] = lambda _: None
    desired: Mapping[Key, Desired] = field(default_factory=dict)
    crashing_pods: Callable[[str], Mapping[str, str]] = lambda _: {}
    is_untouched: Callable[[], bool] = lambda: False
    is_pending: Callable[[Key], bool] = lambda _: False
    note_stray_writes: Callable[[Key], None] = lambda _: None
    restart_readers: Callable[[Key, Progress], None] = lambda *_: None

    @property
    def clusters(self) -> Clusters:
        return self.lab.clusters

    @property
    def images(self) -> Images:
        return self.lab.images

    @property
    def balancers(self) -> Balancers:
        return self.lab.balancers

    @property
    def material(self) -> KeyMaterial:
        return self.lab.material

    @property
    def files(self) -> Files:
        return self.lab.files

    @property
    def kube(self) -> KubeOpener:
        return self.lab.kube

    @property
    def tools(self) -> Tools:
        return self.lab.tools


class LabAdapters(Protocol):
    """A lab's lazily created clients for its clusters, images, certificates, files, links and tools.

    The container runtime itself is not among them; see `Host`.
    """

    @property
    def containers(self) -> Containers: ...

    @property
    def clusters(self) -> Clusters: ...

    @property
    def images(self) -> Images: ...

    @property
    def balancers(self) -> Balancers: ...

    @property
    def material(self) -> KeyMaterial: ...

    @property
    def files(self) -> Files: ...

    @property
    def kube(self) -> KubeOpener: ...

    @property
    def tools(self) -> Tools: ...

    @property
    def forwards(self) -> Forwards: ...

    @property
    def links(self) -> Links: ...

    def job_history(self, cluster: str) -> JobHistory: ...

    def open_context(self, context: str) -> AbstractContextManager[Kube]:
        """Open a temporary API client for a context of the user's kubeconfig. Raises OperationFailed.

        Nothing about the cluster is written to the lab's state.
        """
        ...


class ResourceKind(Protocol):
    """The interface that each kind of resource, such as networks, offers to the planner and executor."""

    @property
    def KIND(self) -> str:  # noqa: N802 - a constant of the module
        """The `Key.kind` of these resources, such as `network` or `service`."""
        ...

    def desire(self, spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
        """Return the resources of this kind that forge.yaml declares.

        Reads only through `context.files`. Raises ForgeError if the runtime cannot provide one.
        """
        ...

    def apply(
        self, change: Change, desired: Desired, observed: Observed | None, context: ApplyContext
    ) -> str | ApplyResult:
        """Create, start, update or replace the resource. Returns its id or a full result."""
        ...

    def remove(self, observed: Observed, context: ApplyContext) -> None:
        """Remove the resource. Succeeds if it is already gone."""
        ...


@runtime_checkable
class LateKind(Protocol):
    """A resource kind whose desired state needs values that exist only during `up`, such as captures."""

    def resolve(self, spec: Environment, context: PlanContext, planned: Desired) -> Desired:
        """Return the planned resource with its runtime values, such as captures, filled in.

        It is called once the resource's dependencies exist. Raises ForgeError.
        """
        ...


@runtime_checkable
class CheckedKind(Protocol):
    """A kind of in-cluster resource that checks its own drift, because it creates no Kubernetes objects."""

    def find_drift(self, desired: Desired, lab: LabAdapters) -> str:
        """Describe how the running cluster differs from the desired resource, or return "" if it matches."""
        ...


@runtime_checkable
class StoppableKind(Protocol):
    """A kind whose resources run, and so are halted by `stop`."""

    def stop(self, observed: Observed, context: ApplyContext) -> None:
        """Halt the resource and keep its data, so that it is observed as STOPPED. Idempotent."""
        ...


@runtime_checkable
class SequenceKind(Protocol):
    """A kind whose resources are applied one after another in a cluster, as stack steps are."""

    def has_drifted(
        self,
        key: Key,
        records: Mapping[Key, Recorded],
        desired: Mapping[Key, Desired],
        lab: LabAdapters,
        held: Collection[str],
    ) -> bool:
        """Return True if one of its objects was modified outside Forge, or one that it deletes is back.

        *held* has the UIDs of the workloads with an active fault, which are ignored.
        """
        ...

    def is_outdated_by_others(self, desired: Desired, lab: LabAdapters) -> bool:
        """Return True if something that the resource follows has changed, such as the source of a copy."""
        ...

    def prune_leftovers(
        self, key: Key, left: ApplyIntent, context: ApplyContext, stopped_at: Desired | None
    ) -> bool:
        """Delete the objects that a step has stopped declaring, unless a later step has taken them over.

        Returns True if none of the objects in *left* remains to be deleted. If a partial run ended early,
        `stopped_at` is its last resource. The resources after it may still take over some of the objects.
        """
        ...
