"""Immutable, comparable values for desired, observed and recorded state, and for plans.

desire(spec) -> Desired      observe(host) -> Observed      state file -> Recorded
diff(desired, observed, recorded) -> Change                 order(changes) -> Action
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import cast

from forge.plan.applied_fields import FieldEdit, Fields
from forge.plan.causes import Causes, Reason
from forge.plan.details import NO_DETAIL, Detail, Mark
from forge.plan.kinds import NO_TRAITS, TRAITS, KindName, KindTraits
from forge.plan.objects import UNDO, CommandEdit, HelmRelease, ObjectRef, StepOutput
from forge.plan.resources import LabResource, Resource
from forge.spec.lifetime import Lifetime
from praxis_frozen import Frozen


@dataclass(frozen=True, slots=True, order=True)
class Key:
    """A resource's identity: a kind from forge/catalog.py and a name unique within that kind.

    In-cluster resources start with the cluster's name: `step/east/base/01-manifest`, `load/east/app:dev`,
    `balancer/east`, `certificate-secret/east/leaf/namespace/name`.
    """

    kind: KindName
    name: str

    def __str__(self) -> str:
        return f"{self.kind}/{self.name}"

    @property
    def traits(self) -> KindTraits:
        return TRAITS.get(self.kind, NO_TRAITS)

    @property
    def cluster(self) -> str | None:
        """The name of the cluster that contains this resource, or None if it is not inside a cluster."""
        return self.name.partition("/")[0] if self.traits.place == "cluster" else None

    @classmethod
    def parse(cls, text: str) -> Key:
        """Parse `kind/name`. Raises ValueError for anything else."""
        kind, slash, name = text.partition("/")
        if not (kind and slash and name):
            raise ValueError(f"not a resource key: {text!r}")
        return cls.of(kind, name)

    @classmethod
    def of(cls, kind: str, name: str) -> Key:
        """Return the key for a kind that is known only at run time, such as a label's or a task's."""
        return cls(cast("KindName", kind), name)


class Owner(Frozen):
    """The environment that owns a resource: its name and the id generated for its state directory."""

    environment: str
    environment_id: str


class Allocation(Frozen):
    """A lab's allocated addresses.

    Attributes:
        subnet: CIDR of the lab network, if any.
        addresses: Service -> address.
        pools: Cluster -> the ranges of its load-balancer pool, each as `first-last`.
        blocks: Embedded cluster -> loopback CIDR.
        ports: The host ports that Forge picked for published ports and forwards that set none.
        ranges: `cluster/podSubnet` or `cluster/serviceSubnet` -> CIDR, for flat networks.
        reserved_pools: The ranges of clusters that still exist, although forge.yaml gives them no pool.
    """

    subnet: str | None = None
    addresses: Mapping[str, str] = field(default_factory=dict)
    pools: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    blocks: Mapping[str, str] = field(default_factory=dict)
    ports: Mapping[str, int] = field(default_factory=dict)
    ranges: Mapping[str, str] = field(default_factory=dict)
    reserved_pools: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def pool_of(self, cluster: str) -> tuple[str, ...]:
        """Return every range of load-balancer addresses that a cluster holds."""
        return self.pools.get(cluster) or self.reserved_pools.get(cluster, ())


class Condition(StrEnum):
    """The state that a dependency must reach before its dependent starts."""

    STARTED = "started"
    HEALTHY = "healthy"
    COMPLETED = "completed"


@dataclass(frozen=True, slots=True, order=True)
class Need:
    """A dependency on `key` reaching `condition`. For networks and images, `started` means present."""

    key: Key
    condition: Condition = Condition.STARTED


class Desired(Frozen):
    """The desired state of one resource.

    Attributes:
        name: The resource's network or container name, its image reference, or the file that a step writes.
        fingerprint: A hash of the fields that Forge sets; empty while an input such as a capture is unknown.
        resource: The definition that `apply` needs; may be None while the fingerprint is empty.
        needs: The resource's dependencies.
        start: False for a service with `autoStart: false`, which is left alone.
        gated: True if `up` waits until the resource is healthy or has completed.
        replaces_with: The resources whose replacement also replaces this one.
        owned: False for images, which are unlabelled and never replaced or removed.
        in_place: True if changes are applied by UPDATE rather than REPLACE.
        follows: The resources whose change causes this one to be re-evaluated.
        watched: The absolute paths whose change replaces a service.
        always_runs: True if an UPDATE is applied even though the fingerprint is unchanged.
        timeout_s: The time that applying the resource may take, if that exceeds the run's limit.
        captures_secrets: True if the values that a step captures are secret, and so stay out of the state
            file.
        settings: Text to record, for commands that must know the resource without reading forge.yaml.
        depends_on: The services in a service's `dependsOn`. The service is stopped before them.
        lifetime: Whether a service is meant to end.
        summary: A description of what a step applies, which the plan shows. It contains no secret.
        sources: Like `watched`, for a service's source code. Caches, logs and databases there do not count.
        fields: The settings to record, so that a later plan can name the one that has changed.
    """

    key: Key
    name: str
    fingerprint: str
    resource: Resource | LabResource | None
    needs: tuple[Need, ...] = ()
    start: bool = True
    gated: bool = False
    replaces_with: tuple[Key, ...] = ()
    owned: bool = True
    in_place: bool = False
    follows: tuple[Key, ...] = ()
    watched: tuple[str, ...] = ()
    always_runs: bool = False
    timeout_s: float = 0.0
    captures_secrets: bool = False
    settings: str = ""
    lifetime: Lifetime = Lifetime.UNKNOWN
    depends_on: tuple[Key, ...] | None = None
    summary: str = field(default="", compare=False)
    sources: tuple[str, ...] = ()
    fields: Fields | None = field(default=None, compare=False)


class Phase(StrEnum):
    """A resource's observed lifecycle phase."""

    PRESENT = "present"  # exists and has no lifecycle, like a network or an image
    RUNNING = "running"
    STARTING = "starting"  # between two attempts of its restart policy
    COMPLETED = "completed"  # exited with 0 and is not to be restarted
    FAILED = "failed"  # exited otherwise and is not to be restarted
    STOPPED = "stopped"  # stopped on request
    BROKEN = "broken"  # exists, but never started or lost something it needs


class EndedRun(Frozen):
    """A finished run of a program: its start in Unix seconds, and its duration."""

    started_at: float
    seconds: float


class Observed(Frozen):
    """The live state of one resource.

    Attributes:
        owner, fingerprint: The owning lab and the configuration hash in the resource's labels, if any.
        id: The engine's id.
        started_at: Unix seconds.
        exit_code: The exit code of the last run.
        address: The resource's IP address on the lab network.
        detail: What the observer found beyond the phase.
        kept: True if the resource outlives `down`, as an `existing` cluster or a kept volume does.
        image_id: The image that a container was created from.
        volumes: Mount path -> engine volume.
        needs_lab: True if the rest of the lab must still be running when this resource is removed. That is so
            for a step with an undo command, and for a cluster whose kubeconfig a step writes.
        unpaused: The number of a paused service's processes that are running nevertheless.
        size: A named volume's size in bytes; 0 if it has none, and None if this host could not give it one.
        ended_runs: The last runs of a service that its restart policy has started again, oldest first.
        tmpfs: The paths at which a container mounts a tmpfs.
        clock_lead_s: The seconds that were subtracted from the engine's times, to put them on this machine's
            clock.
        changed_inputs: For an image, the build files that have changed since its last build.
        ended_at: When the last run of a service ended, in Unix seconds.
        compose_name: From a named volume's label: the name that Compose would have given it.
        made_by: The id of the lab that created a named volume, which a later lab may have adopted.
        start_limit_s: While the engine reports a container's health as `starting`, how long that may last.
        has_engine_restarted: True if Docker has started again since a container exited.
        moved_captures: For a step, the new value of each captured address or port that has changed.
    """

    key: Key
    owner: Owner | None
    fingerprint: str | None
    phase: Phase
    id: str = ""
    pid: int | None = None
    started_at: float | None = None
    restarts: int = 0
    exit_code: int | None = None
    address: str | None = None
    detail: Detail = NO_DETAIL
    kept: bool = False
    image_id: str = ""
    volumes: Mapping[str, str] = field(default_factory=dict)
    needs_lab: bool = False
    unpaused: int = 0
    size: int | None = None
    ended_runs: tuple[EndedRun, ...] = ()
    tmpfs: tuple[str, ...] = ()
    clock_lead_s: float = 0.0
    changed_inputs: tuple[str, ...] = ()
    ended_at: float | None = field(default=None, compare=False)
    compose_name: str = field(default="", compare=False)
    made_by: str = field(default="", compare=False)
    start_limit_s: float = field(default=0.0, compare=False)
    has_engine_restarted: bool = field(default=False, compare=False)
    moved_captures: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def mark(self) -> Mark:
        return self.detail.mark

    def marked(self, mark: Mark) -> Observed:
        return replace(self, detail=Detail(mark))

    def broken(self, why: Detail) -> Observed:
        return replace(self, phase=Phase.BROKEN, detail=why)

    @property
    def is_active(self) -> bool:
        """Whether the resource has processes to stop: it is running, paused or about to restart."""
        return self.phase in (Phase.RUNNING, Phase.STARTING) or self.mark is Mark.PAUSED


class RecordPhase(StrEnum):
    """A resource's progress in the state file, written before and after each action."""

    CREATING = "creating"
    CREATED = "created"
    REMOVING = "removing"


class Recorded(Frozen):
    """A resource's entry in the state file.

    For in-cluster resources, `id` is the cluster's id, and `objects` and `releases` list what it created or
    was about to create (objects without a UID), as `outputs` does for a step's files and DNS zones.

    Attributes:
        name: Its name in the container engine.
        at: Unix seconds of the last write.
        ready: True if the resource has passed its health check since it last started.
        stopped: True if the resource was stopped on request, as by `service stop`.
        expires_at: Unix seconds when it must be renewed, if ever.
        pending: True if a step must run again even if nothing changes, or if a service's health check is put
            off until the lab's faults have ended.
        secret: True if the step's captured values are secret, and so stay out of the state file.
        resume: True if the next `up` must start the resource, because `stop` or a sweep's restart stopped it.
        settings: Text that describes the resource to commands that do not read forge.yaml.
        edits: The changes that this step's command made to objects that steps have applied.
        lasting: For a `wait` step, the UIDs of the objects that still met its condition after the later steps
            had run.
        refused: The names of the objects, files or resources that the last run refused to delete, because the
            plan had not warned about their data.
        depends_on: The services in a service's `dependsOn`, or None if they were not recorded.
        left_as: The service's phase at the end of the run that started it; see lifetimes.py.
        has_listened: True if a run left the service listening on a port, or could not tell. The service then
            does not count as a one-off job.
        is_repeat: True if the service is a Compose one-off that had exited with 0 before its last run.
        fields: The settings that were last applied, or None if they were not recorded.
        may_have_old_hash: True until a migrated step's fingerprint is known to be in today's form.
    """

    key: Key
    phase: RecordPhase
    name: str = ""
    fingerprint: str = ""
    id: str = ""
    at: float = 0.0
    ready: bool = False
    stopped: bool = False
    captures: Mapping[str, str] = field(default_factory=dict)
    objects: tuple[ObjectRef, ...] = ()
    releases: tuple[HelmRelease, ...] = ()
    expires_at: float | None = None
    outputs: tuple[StepOutput, ...] = ()
    pending: bool = False
    secret: bool = False
    resume: bool = False
    settings: str = ""
    refused: tuple[str, ...] = ()
    depends_on: tuple[Key, ...] | None = None
    left_as: Phase | None = None
    has_listened: bool = False
    is_repeat: bool = False
    edits: tuple[CommandEdit, ...] = ()
    lasting: tuple[str, ...] = ()
    fields: Fields | None = None
    may_have_old_hash: bool = False

    @property
    def secret_captures(self) -> Mapping[str, str]:
        return self.captures if self.secret else {}

    @property
    def has_undo(self) -> bool:
        return any(output.kind == UNDO for output in self.outputs)


class Verb(StrEnum):
    """The action of a change. The values appear in plan output and its JSON."""

    CREATE = "create"
    START = "start"
    UPDATE = "update"
    REPLACE = "replace"
    REMOVE = "remove"
    WAIT = "wait"
    KEEP = "keep"


class Loss(Frozen):
    """Data that a change deletes.

    Attributes:
        name: The name of the deleted resource, object or file, as in `Deletion`.
        phrase: The text that the plan shows for the loss.
        is_conditional: True if the data is lost only if a value that is computed during the run has changed.
        layer_files: The paths of the lost files, if they are in a container's writable layer.
        is_routine: True if `up` needs no `--delete-data` for it, as for a container's writable layer.
        is_guess: True if the cluster is not running, so that only the run can tell whether the data goes.
    """

    name: str
    phrase: str
    is_conditional: bool = False
    layer_files: tuple[str, ...] = ()
    is_routine: bool = False
    is_guess: bool = False

    @property
    def needs_consent(self) -> bool:
        """Whether `up` refuses the whole plan for this loss. An uncertain one is refused during the run."""
        return not (self.is_routine or self.is_conditional or self.is_guess)


class Change(Frozen):
    """A planned action on one resource, such as creating or replacing it, with its cause.

    UPDATE reconciles in place and may find nothing to do. WAIT only waits until the resource is healthy; KEEP
    does nothing.

    Attributes:
        causes: Why the change is needed. An action that no plan shows has none.
        only_restarts: True if a step is unchanged, so that only its workloads restart and it is not applied
            again.
        edits: The settings that have changed.
        are_edits_unknown: True if the state has no record of the earlier settings.
    """

    verb: Verb
    key: Key
    causes: Causes = ()
    losses: tuple[Loss, ...] = ()
    only_restarts: bool = field(default=False, compare=False)
    edits: tuple[FieldEdit, ...] = field(default=(), compare=False)
    are_edits_unknown: bool = field(default=False, compare=False)

    def has(self, reason: Reason) -> bool:
        return any(cause.reason is reason for cause in self.causes)

    def also(self, causes: Causes) -> Change:
        """Return this planned change with more reasons appended, leaving out duplicates."""
        return replace(self, causes=tuple(dict.fromkeys(self.causes + causes)))

    @property
    def data_loss(self) -> str:
        """The losses as one phrase for the user."""
        return ", and ".join(dict.fromkeys(loss.phrase for loss in self.losses))

    @property
    def has_certain_loss(self) -> bool:
        """Whether data is deleted regardless of the values that are computed during the run."""
        return any(not loss.is_conditional for loss in self.losses)

    @property
    def layer_files(self) -> tuple[str, ...]:
        return tuple(path for loss in self.losses for path in loss.layer_files)

    @property
    def needs_consent(self) -> bool:
        return any(loss.needs_consent for loss in self.losses)


class Action(Frozen):
    """A change and the dependencies that it waits for.

    For a REMOVE, `after` lists the actions that must finish first, and their conditions are ignored.
    """

    change: Change
    after: tuple[Need, ...] = ()


class Plan(Frozen):
    """The actions of a run in dependency order, and the resources that stay unchanged.

    Attributes:
        schedule: The actions with their restarts and waits, as a run of `up` takes them.
    """

    environment: str
    runtime: str
    actions: tuple[Action, ...] = ()
    kept: tuple[Change, ...] = ()
    desired: Mapping[Key, Desired] = field(default_factory=dict)
    schedule: tuple[Action, ...] = ()

    @property
    def is_empty(self) -> bool:
        return not self.actions
