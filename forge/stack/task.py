"""The base class of runnable steps, and the types of a step's arguments and result."""

from abc import abstractmethod
from collections.abc import Mapping
from dataclasses import field

from forge import delete
from forge.errors import Interrupted
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.objects import FILE, FOUND_FILE, HelmRelease, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.retry import Deadline
from forge.stack.expand import RenderedStep
from forge.stack.file_ownership import has_content, is_foreign, is_users
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.step import StepSources, StepType
from praxis_frozen import Frozen


class RunnableStep(StepType):
    """The base class of every step type except for-each. It adds the abstract method `run`.

    Mark a step type `@final`, so that mypy reports an abstract method that it lacks.
    """

    @abstractmethod
    def run(self, task: StepTask) -> StepResult:
        """Run the step once. Record objects and outputs with `task.context.intend` before creating them."""


class StepTask(Frozen):
    """One rendered step, or one for-each iteration, ready to run.

    Attributes:
        key: The step's resource key.
        identity: The cluster's id.
        deadline: A signal that is set when the run is cancelled or the step's timeout has passed.
        recreate: True for `up --replace`, when the step deletes its objects before it applies them.
    """

    rendered: RenderedStep
    resource: StepResource
    key: str
    context: ApplyContext
    view: ClusterView
    identity: str
    deadline: Deadline
    recreate: bool = False

    @property
    def step(self) -> StepType:
        return self.rendered.step

    @property
    def cluster(self) -> str:
        return self.resource.cluster

    @property
    def kube(self) -> Kube:
        return self.view.kube

    @property
    def files(self) -> Files:
        return self.view.files

    @property
    def name(self) -> str:
        """The step's name in errors, such as `wait in stack base of cluster east`."""
        return f"{self.rendered.name} in stack {self.resource.stack} of cluster {self.cluster}"

    @property
    def sources(self) -> StepSources:
        return StepSources(
            self.resource, self.context.lab, self.files, self.deadline, self.rendered.scope, self.name
        )

    def intend_outputs(self) -> tuple[StepOutput, ...]:
        """Record the files that the step's command will write in the lab's state, and return them.

        A file that already exists, and that no step of the lab has written, is recorded as found. It is then
        not deleted with the step.
        """
        outputs = []
        for path in self.step.output_files().values():
            is_found = is_foreign(path, self.context.records(), self.files)
            outputs.append(StepOutput(FOUND_FILE if is_found else FILE, path))
        self.intend(tuple(outputs))
        return tuple(outputs)

    def write_output(self, path: str, data: bytes, mode: int = 0o644) -> tuple[StepOutput, ...]:
        """Record a file as the step's output in the lab's state, write it, and return the output.

        A file that already has this content is left untouched, so that file watchers do not fire. If such a
        file is the user's own, it is recorded as found, and so is not deleted with the step. Overwriting a
        user's file is first checked against the deletion policy.
        """
        output = StepOutput(FILE, path)
        is_identical = has_content(path, data, self.files)
        if is_users(path, self.context.records(), self.files):
            if is_identical:
                output = StepOutput(FOUND_FILE, path)
            else:
                delete.before_overwrite(path, self.cluster, self.context)
        self.intend((output,))
        if not is_identical:
            self.files.write(path, data, mode)
        return (output,)

    def intend(self, outputs: tuple[StepOutput, ...]) -> None:
        if outputs:
            self.context.intend(ApplyIntent(self.identity, outputs=outputs))

    def stopped(self) -> Interrupted:
        return Interrupted("FG0757", f"{self.name} was interrupted", signal_number=2)


class StepResult(Frozen):
    """The objects, captured values, releases and outputs that a step produced.

    Attributes:
        expires_at: The Unix time at which the step must run again, if any.
        detached: The objects that have moved from the step's Helm chart to another step.
    """

    objects: tuple[ObjectRef, ...] = ()
    captures: Mapping[str, str] = field(default_factory=dict)
    expires_at: float | None = None
    releases: tuple[HelmRelease, ...] = ()
    outputs: tuple[StepOutput, ...] = ()
    detached: tuple[ObjectRef, ...] = ()

    def __add__(self, other: StepResult) -> StepResult:
        expiries = [e for e in (self.expires_at, other.expires_at) if e is not None]
        captures = {**self.captures, **other.captures}
        objects, releases = (*self.objects, *other.objects), (*self.releases, *other.releases)
        outputs, detached = (*self.outputs, *other.outputs), (*self.detached, *other.detached)
        return StepResult(objects, captures, min(expiries, default=None), releases, outputs, detached)
