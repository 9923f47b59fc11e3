"""The `patch` step."""

from collections.abc import Iterable, Mapping
from functools import partial
from operator import not_
from typing import TYPE_CHECKING, Annotated, Any, Literal, Self, final

from pydantic import Field, WithJsonSchema, model_validator

from forge.errors import Unhealthy, UsageError
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.spec.fields import Duration, NonBlank, StepLabel, field_error, missing_field_error
from forge.spec.parser.nodes import Path
from forge.spec.problems import STATUS_PATCH, Problem
from forge.spec.source import Source
from forge.spec.typed_values import for_patch
from forge.stack.coredns import mark_zones
from forge.stack.corefile import CONFIG_MAP
from forge.stack.inputs import StepInput
from forge.stack.objects.other_labs import other_lab, taken
from forge.stack.patches import saved, status, tracking
from forge.stack.patches.added_items import added_by
from forge.stack.patches.json_patch import appends, mistake_in
from forge.stack.patches.overwrites import Overwrite
from forge.stack.patches.saved import PatchedObject, SavedPatch
from forge.stack.patches.writing import preview, write_patch
from forge.stack.polling import await_object
from forge.stack.step import ObjectLookup, StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask

if TYPE_CHECKING:
    from forge.spec.model import Environment

_NEEDS_OBJECTS = "a patch needs kind/name, a kind and a selector, or a cluster-scoped kind"
_OBJECTS_HELP = (
    "for example resource: deployment/web, resource: deployments with a selector, or resource: nodes"
)


@final
class PatchStep(RunnableStep):
    """Changes fields of an existing object, as `kubectl patch` does. Removing the step restores them."""

    SHOWN = ("resource", "selector")
    TEMPLATED = ("resource", "selector", "patch")
    TYPED = {"patch": for_patch}  # noqa: RUF012 - a ClassVar of the base
    PATCHES = True
    DRIFT = "its patch no longer holds"
    IS_RECHECKED = True

    type: Literal["patch"] = Field(description="Patch an object that exists.")
    resource: NonBlank = Field(
        description="kind/name, a kind with `selector`, or a cluster-scoped kind for all its objects."
    )
    selector: NonBlank | None = Field(
        default=None, exclude_if=not_, description="Label selector such as app=web. Each match is patched."
    )
    namespace: StepLabel | None = Field(default=None, description="Namespace.")
    patch: Annotated[
        Any, WithJsonSchema({"anyOf": [{"type": "object"}, {"type": "array", "items": {"type": "object"}}]})
    ] = Field(
        repr=False,
        description="A mapping is a strategic patch, or a merge patch for a custom resource. "
        "A list is a JSON patch.",
    )
    timeout: Duration = Field(default="5m", description="How long to wait for the object.")

    @model_validator(mode="after")
    def _can_be_repeated(self) -> Self:
        is_named = "/" in self.resource
        if "{{" not in self.resource and (
            self.selector if is_named else self.namespace and not self.selector
        ):
            raise missing_field_error("FG0104", _NEEDS_OBJECTS, _OBJECTS_HELP)
        if not self.patch or not isinstance(self.patch, (dict, list)):
            help_ = "paste the JSON of `kubectl patch -p` without its outer quotes"
            raise field_error("FG0104", "`patch` must be a mapping or a list, and not empty", help_)
        for operation in self.patch if isinstance(self.patch, list) else ():
            if mistake := mistake_in(operation if isinstance(operation, dict) else {}):
                raise field_error("FG0104", *mistake)
        return self

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        if advice := self._advice_on_status():
            yield source.problem(STATUS_PATCH, status.PROBLEM, (*path, "patch"), help=advice)

    def _advice_on_status(self) -> str:
        part = status.status_part(self.patch)
        return status.advice(part, self.resource, self.selector, self.namespace) if part else ""

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def outputs(self) -> Mapping[str, StepOutput]:
        return {}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def programs(self) -> Iterable[str]:
        return ()

    def effect(self, resource: StepResource) -> StepOutput:
        return saved.output_of(resource, [self.resource, self.selector, self.namespace, self.patch])

    def run(self, task: StepTask) -> StepResult:
        """Wait for the objects and patch them. Raises Unhealthy FG0882 if none appears in time."""
        if advice := self._advice_on_status():  # a template has given the operation its path
            raise UsageError(STATUS_PATCH, f"{task.name}: {status.PROBLEM}", hint=advice, changed=False)
        output = self.effect(task.resource)
        patch = saved.load(output, task.files) or SavedPatch(self.patch)
        objects = self._await_objects(task, patch)
        if any(ObjectRef.of(live).identity == CONFIG_MAP.identity for live in objects):
            mark_zones(_recorded_zones(task), task.kube)
            objects = self._matches(task.view)
        task.intend((output,))
        others = saved.others_in(task.context.records().values(), task.cluster, output, task.files).values()

        def save_originals(uid: str, before: Object, after: Object, changes: list[Overwrite]) -> None:
            entry = patch.objects.setdefault(uid, PatchedObject(ObjectRef.of(before).address))
            entry.ceded = []
            entry.added = added_by(self.patch, after)
            so_far = [one.objects[uid] for one in (patch, *others) if uid in one.objects]
            tracking.note_originals(entry, before, changes, so_far)
            saved.save(patch, output, task.files)

        left = saved.load(saved.leftovers_of(task.cluster), task.files)
        for live in objects:
            if lab := other_lab(live, task.kube, task.context.owner):
                raise taken(task.name, ObjectRef.of(live), lab)
            uid = live["metadata"]["uid"]
            added = saved.added_to(uid, (patch, left, *others))
            write_patch(task.kube, live, self.patch, added, partial(save_originals, uid))
        tracking.inherit_leftovers(patch, task.cluster, task.files)
        return StepResult(outputs=(output,))

    def _await_objects(self, task: StepTask, patch: SavedPatch) -> list[Object]:
        found: list[Object] = []

        def missing() -> str:
            if self._means_whole_namespace(task.view):
                why = f"{self.resource} is a namespaced kind"
                raise UsageError(
                    "FG0104", f"{task.name}: {_NEEDS_OBJECTS}", why=why, hint=_OBJECTS_HELP, changed=False
                )
            found[:] = self._matches(task.view)
            # The patch itself may have changed the label by which its objects were selected.
            if found or (
                self.selector and any(task.kube.get(*one.address) for one in patch.objects.values())
            ):
                return ""
            target = f"{self.resource} with {self.selector}" if self.selector else self.resource
            return f"there is no {target} yet"

        if reason := await_object(task, missing):
            raise Unhealthy(
                "FG0882",
                f"{task.name}: there is nothing to patch",
                why=reason,
                hint="check resource, namespace and selector; a patch never creates an object",
                changed=False,
            )
        return found

    def _means_whole_namespace(self, view: ObjectLookup) -> bool:
        if self.selector or "/" in self.resource:
            return False
        return any(ref.namespace for ref in view.resolve(self.resource, self.namespace))

    def _matches(self, view: ObjectLookup) -> list[Object]:
        if self._means_whole_namespace(view):
            return []
        return list(view.find(self.resource, self.namespace, self.selector or ""))

    def patched_objects(self, view: ObjectLookup) -> list[ObjectRef]:
        if "/" not in self.resource:
            return list(map(ObjectRef.of, self._matches(view)))
        return view.resolve(self.resource, self.namespace)

    def patch_previews(
        self, view: ObjectLookup, kube: Kube, patches: Iterable[StepOutput]
    ) -> Iterable[tuple[Object, Object]]:
        known = [saved.load(output, view.files) for output in patches]
        return [
            (live, preview(kube, live, self.patch, saved.added_to(live["metadata"]["uid"], known)))
            for live in self._matches(view)
        ]

    def patched_resource(self) -> str:
        return self.resource

    def appends_to_lists(self) -> bool:
        return appends(self.patch)

    def may_be_edited(self) -> bool:
        return True

    def is_edited(self, sources: StepSources) -> bool:
        patch = saved.load(self.effect(sources.resource), sources.files)
        kube = sources.lab.kube(sources.resource.cluster)
        if patch is None:
            return True
        # The default namespace may have changed since the step ran.
        used = next((entry.address[2] for entry in patch.objects.values()), None)
        objects = kube.find(self.resource, self.namespace or used, selector=self.selector or "")
        return tracking.has_drifted(patch, objects, kube)

    def may_install_cni(self) -> bool:
        return True


def _recorded_zones(task: StepTask) -> list[str]:
    zones = []
    for record in task.context.records().values():
        if record.key.cluster == task.cluster:
            zones += [output.name for output in record.outputs if output.kind == "zone"]
    return zones
