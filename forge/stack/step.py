"""The interface of every step type. The types are in forge/stack/steps, and are registered in spec/steps.py.

A step's serialized fields go into its fingerprint. A new field therefore needs pydantic's `exclude_if` for
its default, or else the steps of existing labs would look changed and run again.
"""

from abc import abstractmethod
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Protocol, get_args

from pydantic import BeforeValidator, Field
from pydantic.alias_generators import to_camel

from forge.plan.interfaces.files import Files
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Chart, HelmRelease, Object, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.spec.expression import as_text
from forge.spec.fields import Duration, Flag, Integer, NonBlank, SpecModel, StepLabel, StepObjectName
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.spec.typed_values import Typing
from forge.stack.inputs import StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.template import Scope
from praxis_frozen import Frozen

if TYPE_CHECKING:  # the model holds the step types
    from forge.spec.model import Environment

# An input that is a whole value becomes a boolean if it is `true` or `false`.
_BOOLEAN_AS_TEXT = BeforeValidator(lambda value: as_text(value) if isinstance(value, bool) else value)
_NAME_FIELDS = ("name", "namespace", "release", "service_account", "from_")


class BaseStep(SpecModel):
    """Fields common to all steps. TEMPLATED lists the attributes that may contain {{ }} templates."""

    TEMPLATED: ClassVar[tuple[str, ...]] = ()
    TYPED: ClassVar[Mapping[str, Typing]] = {}
    """The templated attributes in which a property that is a whole value keeps its type, with their rules."""
    READS_SECRETS: ClassVar[tuple[str, ...]] = ()
    """The templated attributes that may hold the value of a generated secret."""

    retries: Annotated[Integer, Field(ge=0, le=100)] = Field(
        default=0, description="Number of retries after a failure, 0 to 100."
    )
    timeout: Duration | None = Field(default=None, description="Total time limit of the step.")
    when: Annotated[NonBlank, _BOOLEAN_AS_TEXT] | None = Field(
        default=None,
        description="Run only if this is true: `a == b`, `a != b`, or a single template.",
    )
    await_ready: Flag = Field(
        default=True,
        exclude_if=bool,
        description="Whether `up` waits for the step's workloads, and fails if they do.",
    )
    type: str

    @classmethod
    def __pydantic_init_subclass__(cls, **options: Any) -> None:
        super().__pydantic_init_subclass__(**options)
        cls.TEMPLATED = tuple(dict.fromkeys((*cls.TEMPLATED, *cls.name_fields())))

    @classmethod
    def name_fields(cls) -> list[str]:
        """Return the attributes that name an object. Their templates must be known before any step runs."""
        return [name for name in _NAME_FIELDS if name in cls.model_fields]

    @classmethod
    def type_name(cls) -> str:
        return str(get_args(cls.model_fields["type"].annotation)[0])

    @staticmethod
    def key_of(attribute: str) -> str:
        """Return an attribute's key in forge.yaml."""
        return to_camel(attribute.removesuffix("_"))


class Origin(SpecModel):
    """The Secret or ConfigMap that a step copies."""

    cluster: StepLabel | None = Field(default=None, description="Its cluster. Defaults to the step's.")
    namespace: StepLabel | None = Field(default=None, description="Its namespace. Defaults to the step's.")
    name: StepObjectName | None = Field(default=None, description="Its name. Defaults to the step's.")


class StepSources(Frozen):
    """The files, adapters and template values from which a rendered step works out its objects.

    `name` identifies the step in errors.
    """

    resource: StepResource
    lab: LabAdapters
    files: Files
    cancel: Cancel
    scope: Scope
    name: str


class ObjectLookup(Protocol):
    """The part of `ClusterView` with which a step finds the objects that it names."""

    files: Files

    @property
    def namespaces(self) -> DefaultNamespaces: ...

    def find(self, resource: str, namespace: str | None, selector: str = "") -> tuple[Object, ...]: ...

    def resolve(self, resource: str, namespace: str | None) -> list[ObjectRef]: ...


class StepType(BaseStep):
    """Describes a step without running it. Every type but for-each is one, and `RunnableStep` adds `run`.

    Methods that get sources, a view or a scope are called on the rendered step. The others may also see its
    templates.
    """

    SHOWN: ClassVar[tuple[str, ...]] = ()
    """The fields that a plan prints to describe the step. None of them may hold a secret."""
    RERUNS: ClassVar[bool] = False
    """True if the step runs again whenever an earlier step of its stack does.

    Such a step reads live state or remote files.
    """
    ONLY_WAITS: ClassVar[bool] = False
    """True if the step only waits, and changes nothing in the cluster.

    A for-each that contains such a step runs again whenever an earlier step of its stack does.
    """
    RUNS_COMMAND: ClassVar[bool] = False
    """True if the step runs a command, which may change any file or object."""
    USES_PROGRAMS: ClassVar[bool] = False
    """True if the step may talk to workloads in the lab, so that it must wait for earlier rollouts."""
    DECLARES_NOTHING: ClassVar[bool] = False
    """True if the step never has objects or outputs, so pruning need not wait to render it."""
    ADDS_LABELS: ClassVar[bool] = False
    """True if the labels of the step's Namespace are added to those that other steps give it."""
    PATCHES: ClassVar[bool] = False
    """True if the step patches objects, and saves what it overwrites in the file of its `effect`."""
    DELETES: ClassVar[bool] = False
    """True if the step deletes objects."""
    IS_RECHECKED: ClassVar[bool] = False
    """True if other steps can outdate this one, so that `up` asks `is_edited` again when they have run."""
    DRIFT: ClassVar[str] = "it was modified outside Forge"
    """The cause that a plan shows if `is_edited` is true."""

    @abstractmethod
    def inputs(self) -> Iterable[StepInput]:
        """Return the files and other inputs that the step reads.

        They are validated, fingerprinted and watched.
        """

    @abstractmethod
    def outputs(self) -> Mapping[str, StepOutput]:
        """Return the files and DNS zones that the step writes, keyed by their field, such as `writes/0`."""

    @abstractmethod
    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        """Return the objects that the step applies, which pruning spares.

        Raises ForgeError if not known yet.
        """

    @abstractmethod
    def programs(self) -> Iterable[str]:
        """The commands that must be on PATH."""

    def leaves(self) -> list[StepType]:
        """Return the individual steps that this step consists of, which is only the step itself.

        A for-each returns the unrendered steps inside it.
        """
        return [self]

    def output_files(self) -> dict[str, str]:
        return {key: output.name for key, output in self.outputs().items() if output.kind == "file"}

    def effect(self, resource: StepResource) -> StepOutput | None:
        """Return the file in which the step saves how to undo it, or None if its type has no such file.

        The file's name is derived from the step's command or patch. A step that moves in forge.yaml thus
        keeps its file.
        """
        return None

    def declares_nothing(self) -> bool:
        return self.DECLARES_NOTHING

    # Checks before anything changes

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        """Validate the step against the rest of forge.yaml. *path* is the step's place in that file."""
        return ()

    def warnings(self, files: Files) -> Iterable[str]:
        return ()

    def local_manifests(self, scope: Scope, files: Files) -> Iterable[tuple[str, bytes]]:
        """The name and content of each manifest that can be checked without a tool or the network."""
        return ()

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        """Return the kinds and commands that the step needs and the embedded runtime lacks.

        Uses no network.
        """
        return ()

    def runs_on_nodes(self) -> bool:
        """Whether the step runs on the cluster's nodes, and so needs a KIND cluster."""
        return False

    def may_write_manifests(self) -> bool:
        """Whether the step may write files that later steps apply as manifests.

        If so, a later step's invalid manifest is only a warning before the run, because it may yet be
        rewritten.
        """
        return self.RUNS_COMMAND or bool(self.output_files())

    def refuses_foreign_objects(self) -> bool:
        """Whether the step fails instead of modifying an object that is not the lab's."""
        return False

    # Order

    def needs_load_balancer(self, files: Files | None) -> bool:
        """Whether the step may need a load-balancer address or MetalLB's CRDs. The default is True.

        Creating a LoadBalancer Service needs neither, because it gets its address once the pool exists.
        """
        return True

    def may_install_cni(self) -> bool:
        """Whether the step may be part of installing a CNI, and so may run before MetalLB is ready."""
        return False

    def capture_key(self) -> str | None:
        """Return the name under which the step captures a value, or None if it captures none."""
        return None

    def captures_secret(self) -> bool:
        return False

    def captures_base64(self) -> bool:
        return False

    def copied_from(self) -> Origin | None:
        return None

    # Previews, drift and overlaps with other steps

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        """Return the manifests of the objects that the step applies."""
        return ()

    def helm_release(self) -> HelmRelease | None:
        """Return the Helm release that the step installs, or None. An unspecified namespace is ""."""
        return None

    def files_of_values(self) -> Iterable[tuple[str, str]]:
        """Return (key, path) for each `setFile` entry, and ("", path) for each of the `valuesFiles`."""
        return ()

    def yaml_files(self) -> Iterable[str]:
        """Return the paths of the YAML files that the step hands to a tool."""
        return (path for key, path in self.files_of_values() if not key)

    def files_of_secrets(self) -> Iterable[tuple[str, str]]:
        """Return (key, path) for each file that becomes an entry of a Secret."""
        return ()

    def render_chart(self, release: HelmRelease, sources: StepSources) -> Chart:
        """Return the objects and CRDs of the step's chart. Raises ForgeError if they are not known yet."""
        return Chart([], [])

    def ignored_fields(self, ref: ObjectRef) -> tuple[str, ...]:
        """Return the JSON Pointers of an object's fields that others may change without causing drift."""
        return ()

    def awaited_condition(self) -> str | None:
        """Return the condition that the step waits for, or None if it waits for none.

        The condition defines what ready means for the step's `awaited_resources`.
        """
        return None

    def awaited_resources(self, view: ObjectLookup) -> tuple[Object, ...]:
        """Return the existing custom resources that the step waits for."""
        return ()

    def waits_for_workloads(self) -> bool:
        """Whether the step waits until its workloads are available, so that later steps can rely on them."""
        return False

    def deleted_objects(self, view: ObjectLookup) -> list[ObjectRef]:
        """Return the objects that the step deletes. A ref without a name stands for all of its kind."""
        return []

    def patched_objects(self, view: ObjectLookup) -> list[ObjectRef]:
        return []

    def patched_resource(self) -> str:
        """Return the `kind/name` that the step patches, as written, or ""."""
        return ""

    def appends_to_lists(self) -> bool:
        return False

    def patch_previews(
        self, view: ObjectLookup, kube: Kube, patches: Iterable[StepOutput]
    ) -> Iterable[tuple[Object, Object]]:
        """Return each object that the step patches, as it is and as it would be.

        *patches* are the files in which the cluster's patches have recorded the items that they added.
        """
        return ()

    def captured_objects(self, view: ObjectLookup) -> list[ObjectRef]:
        """Return the objects from which the step captures a value.

        A ref without a name stands for all of its kind.
        """
        return []

    def followed_value(self, view: ObjectLookup) -> str:
        """Return the present value of a capture that follows its object.

        The result is "" for any other step, or if the value is missing for the moment.
        """
        return ""

    def may_be_edited(self) -> bool:
        """Whether this step has something that `is_edited` can check: an output, or an `unless` command.

        This check is cheap, and needs no rendering.
        """
        return bool(self.outputs())

    def is_edited(self, sources: StepSources) -> bool:
        """Whether the step must run again because its effect was changed outside Forge.

        That is so if a file or DNS zone differs from what the step would write, or if its `unless` command
        fails. The default is False.
        """
        return False

    def remark(self, sources: StepSources) -> str:
        """Return what `status` should say of a step that has run, although it is no drift, or ""."""
        return ""

    def keeps_its_file(self, sources: StepSources) -> bool:
        """Whether the step's output file already has the content that the step would write."""
        return False

    def cannot_repeat(self, view: ObjectLookup) -> bool:
        """Whether this step, having succeeded once, must be skipped because an object that it needs is gone.

        A `wait` for a Job that has since deleted itself is such a step.
        """
        return False
