"""The `delete` step."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Literal, Self, final

from pydantic import Field, model_validator

from forge import delete
from forge.plan.objects import ObjectRef, StepOutput
from forge.spec.fields import NonBlank, RelativePath, StepLabel, missing_field_error
from forge.stack.directories import list_manifests
from forge.stack.inputs import Manifests, StepInput
from forge.stack.manifests import read
from forge.stack.objects.other_labs import other_lab, taken
from forge.stack.step import ObjectLookup, StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask


@final
class DeleteStep(RunnableStep):
    """Deletes a resource, or those in a manifest. Missing resources are ignored."""

    SHOWN = ("resource", "path")
    DELETES = True
    TEMPLATED = ("resource", "path")
    DECLARES_NOTHING = True

    type: Literal["delete"] = Field(description="Delete a resource.")
    resource: NonBlank | None = Field(default=None, description="Resource as kind/name.")
    path: RelativePath | None = Field(default=None, description="Manifest of the resources to delete.")
    namespace: StepLabel | None = Field(default=None, description="Namespace.")

    @model_validator(mode="after")
    def _one(self) -> Self:
        if (self.resource is None) == (self.path is None):
            raise missing_field_error("FG0105", "a delete step needs either resource or path")
        return self

    def inputs(self) -> Iterable[StepInput]:
        if self.path is not None:
            yield Manifests(self.path, ("path",))

    def outputs(self) -> Mapping[str, StepOutput]:
        return {}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def programs(self) -> Iterable[str]:
        return ()

    def run(self, task: StepTask) -> StepResult:
        """Delete the objects that the step names. Raises NotOurs FG0765 if one belongs to another lab.

        A missing object or kind is no error.
        """
        if self.resource is None:
            refs = self.deleted_objects(task.view)
        else:
            found = task.kube.find(self.resource, task.view.namespace_for(self.resource, self.namespace))
            refs = [replace(ObjectRef.of(one), uid=one["metadata"]["uid"]) for one in found]
        for ref in refs:
            live = task.kube.get(*ref.address)
            if live and (lab := other_lab(live, task.kube, task.context.owner)):
                raise taken(task.name, ObjectRef.of(live), lab)
        gone = delete.requested_objects(refs, task.cluster, task.context, task.deadline)
        task.context.progress(f"deleted {len(gone)} of {len(refs)} objects" if refs else "nothing to delete")
        return StepResult()

    def deleted_objects(self, view: ObjectLookup) -> list[ObjectRef]:
        if self.path is None:
            return view.resolve(self.resource or "", self.namespace)
        documents = read((name, view.files.read(name)) for name in list_manifests(self.path, view.files))
        return [view.namespaces.ref(ObjectRef.of(d.object, self.namespace or "")) for d in documents]

    def may_install_cni(self) -> bool:
        return True
