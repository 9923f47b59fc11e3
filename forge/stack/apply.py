"""Base classes and helpers for the step types that apply Kubernetes objects."""

from abc import abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from operator import not_

from pydantic import Field

from forge.errors import ForgeError, NotOurs, OperationFailed
from forge.notes import WarningNote
from forge.plan.data_safety.ownership import APPLIED_BY, is_owned
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.objects import FIELD_MANAGER, Object, ObjectRef, StepOutput
from forge.plan.values import Key
from forge.spec.fields import StepLabel
from forge.spec.kustomize import ImageOverride, Patch
from forge.spec.object_metadata import ObjectMetadata
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.stack.directories import list_manifests
from forge.stack.embedded_limits import unserved_kinds
from forge.stack.helm.handover import take_from_chart
from forge.stack.inputs import File, StepInput
from forge.stack.manifests import ManifestDocument, read
from forge.stack.objects.drift import in_parallel, tracked_ref
from forge.stack.objects.handover import with_metadata
from forge.stack.objects.ignored_fields import DriftCheckedStep, may_have_placeholders
from forge.stack.objects.kustomized import build_kustomized, images_in, unused_images
from forge.stack.objects.namespace_labels import as_declared_so_far
from forge.stack.objects.other_labs import other_lab, taken
from forge.stack.objects.string_data import data_claim, with_data_only, without_quoted_secrets
from forge.stack.recreate import delete_for_recreation
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask


class ApplyStep(DriftCheckedStep, RunnableStep):
    """The base class of steps that server-side apply Kubernetes objects, which `documents` returns."""

    @abstractmethod
    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]: ...

    def outputs(self) -> Mapping[str, StepOutput]:
        return {}

    def programs(self) -> Iterable[str]:
        return ()

    def run(self, task: StepTask) -> StepResult:
        return apply_documents(task, self.documents(task.sources))

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        return unserved_kinds(one.object for one in self.documents(sources))


class ManifestFilesStep(ApplyStep):
    """A step whose documents are YAML or JSON that it reads, builds or downloads."""

    images: tuple[ImageOverride, ...] = Field(
        default=(), exclude_if=not_, description="Images to replace, as in a kustomization. Needs kubectl."
    )
    patches: tuple[Patch, ...] = Field(
        default=(), exclude_if=not_, description="Patches to apply, as in a kustomization. Needs kubectl."
    )

    @abstractmethod
    def manifests(self, sources: StepSources) -> Iterable[tuple[str, bytes]]:
        """Return each manifest's name for error messages, and its content before `images` and `patches`."""

    def kustomized(self, sources: StepSources) -> bytes:
        """Return the step's objects as a manifest, with `images` and `patches` applied."""
        objects = [one.object for one in read(self.manifests(sources))]
        return build_kustomized(objects, self.images, self.patches, sources)

    def inputs(self) -> Iterable[StepInput]:
        for index, patch in enumerate(self.patches):
            if patch.path:
                yield File(patch.path, ("patches", index, "path"))

    def yaml_files(self) -> Iterable[str]:
        return (patch.path for patch in self.patches if patch.path)

    def programs(self) -> Iterable[str]:
        return ["kubectl"] if self.images or self.patches else []

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        return read(self._final_manifests(sources))

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return (ref for _, data in self._final_manifests(sources) for ref in _manifest_objects(data))

    def run(self, task: StepTask) -> StepResult:
        return self.apply(task, self.documents(task.sources))

    def apply(self, task: StepTask, documents: Sequence[ManifestDocument]) -> StepResult:
        objects = [one.object for one in documents]
        for name in unused_images(self.images, objects):
            used = ", ".join(sorted(set(images_in(objects)))) or "no image"
            task.context.note(WarningNote(f"{task.key}: `images` names {name}, but its objects use {used}"))
        return apply_documents(task, documents)

    def _final_manifests(self, sources: StepSources) -> Iterable[tuple[str, bytes]]:
        if self.images or self.patches:
            return [("the result of `images` and `patches`", self.kustomized(sources))]
        return self.manifests(sources)


class NamespacedFilesStep(ManifestFilesStep):
    """A step that applies manifests in a namespace, as `kubectl apply --namespace` does."""

    namespace: StepLabel | None = Field(
        default=None, exclude_if=not_, description="Namespace of the objects that name none. It must exist."
    )

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        documents = super().documents(sources)
        if self.namespace is None:
            return documents
        placed = []
        for one in documents:
            metadata = one.object["metadata"]
            metadata = {**metadata, "namespace": metadata.get("namespace") or self.namespace}
            placed.append(replace(one, object={**one.object, "metadata": metadata}))
        return tuple(placed)

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        for ref in super().objects(sources):
            yield ref if ref.namespace or not self.namespace else replace(ref, namespace=self.namespace)

    def run(self, task: StepTask) -> StepResult:
        if not self.namespace:
            return super().run(task)
        for one in self.documents(task.sources):
            ref = ObjectRef.of(one.object)
            if ref.namespace != self.namespace and not _is_cluster_scoped(ref, task):
                raise OperationFailed(
                    "FG0734",
                    f"{task.name}: {ref} is not in the step's namespace, {self.namespace}",
                    why=f"{one.place} names a namespace of its own",
                    hint="remove `namespace` from the step or from the object",
                    changed=False,
                )
        return super().run(task)


def _is_cluster_scoped(ref: ObjectRef, task: StepTask) -> bool:
    group = ref.api_version.rpartition("/")[0]
    resolved = task.kube.resolve(f"{ref.kind}.{group}".rstrip(".").lower(), ref.namespace)
    return resolved is not None and not resolved.namespace


@lru_cache(maxsize=512)  # every step that prunes parses the same files
def _manifest_objects(data: bytes) -> tuple[ObjectRef, ...]:
    return tuple(ObjectRef.of(document.object) for document in read([("manifest", data)]))


def document(
    ref: ObjectRef, sources: StepSources, metadata: ObjectMetadata | None = None, /, **content: object
) -> ManifestDocument:
    """Build the manifest of an object that a step generates."""
    meta: Object = {"name": ref.name, **({"namespace": ref.namespace} if ref.namespace else {})}
    meta |= metadata.object_metadata() if metadata else {}
    manifest = {"apiVersion": ref.api_version, "kind": ref.kind, "metadata": meta, **content}
    return ManifestDocument(manifest, sources.name)


def duplicate_entries(source: Source, path: Path, **origins: Iterable[str]) -> Iterator[Problem]:
    """Report the entries of a ConfigMap or Secret that several fields of the step define."""
    seen: dict[str, str] = {}
    for origin, keys in origins.items():
        for key in keys:
            if key in seen:
                message = f'the entry "{key}" is also defined under {seen[key]}'
                yield source.problem("FG0115", message, (*path, origin, key), on_key=True)
            seen.setdefault(key, origin)


def mentions_metallb(path: str, files: Files | None) -> bool:
    """Whether the manifests at *path* mention MetalLB. Also True if they cannot be read yet."""
    try:
        return files is None or any(b"metallb" in files.read(name) for name in list_manifests(path, files))
    # The path may be a template, or an earlier step may write the file. Its content is then unknown, so the
    # step must wait for MetalLB to be safe.
    except ForgeError:
        return True


def apply_documents(task: StepTask, documents: Sequence[ManifestDocument]) -> StepResult:
    """Server-side apply a step's manifests, and return references to the applied objects.

    Each object is annotated with the step's key.
    """
    namespaces = task.view.namespaces
    defaulted = {ref.identity for d in documents if (ref := namespaces.ref(ObjectRef.of(d.object))).defaulted}

    def marked(refs: Iterable[ObjectRef]) -> tuple[ObjectRef, ...]:
        return tuple(replace(ref, defaulted=ref.identity in defaulted) for ref in refs)

    manifests = [with_data_only(namespaces.manifest(d.object)) for d in documents]
    key, records = Key.parse(task.key), task.context.records()
    manifests = [as_declared_so_far(key, task.step, one, task.view, records) for one in manifests]
    bodies = in_parallel(partial(task.view.to_apply, task.step), manifests)
    try:
        refs = task.kube.apply(
            [with_metadata(body, {"annotations": {APPLIED_BY: task.key}}) for body in bodies],
            owner=task.context.owner,
            places=[d.place for d in documents],
            intend=lambda refs: task.context.intend(ApplyIntent(task.identity, marked(refs))),
            on_existing=partial(_prepare_existing, task),
            progress=task.context.progress,
            cancel=task.deadline,
        )
    except OperationFailed as error:
        error.why, *detail = map(without_quoted_secrets, (error.why, *error.detail))
        error.detail = tuple(detail)
        raise
    return StepResult(
        marked(in_parallel(lambda pair: _track(task, *pair), zip(refs, manifests, strict=True)))
    )


def _track(task: StepTask, ref: ObjectRef, manifest: Object) -> ObjectRef:
    """Return an applied object's reference, with what later drift checks need to know about it.

    That is which fields are ignored or are placeholders, and whether the object is a Job that deletes itself.
    """
    ignored = task.step.ignored_fields(ObjectRef.of(manifest))
    if (ignored or may_have_placeholders(manifest)) and (live := task.kube.get(*ref.address)):
        tracked = tracked_ref(manifest, live, ignored, by_helm=False)
        ref = tracked if tracked.ignored or tracked.placeholders else ref
    return ref.with_ttl_of(manifest)


def _prepare_existing(task: StepTask, manifest: Object, live: Object) -> Object | None:
    """Prepare an existing Kubernetes object for a step's apply. Return it, or None if it was deleted.

    The object is taken over from a Helm chart that has dropped it, or deleted if it must be recreated. Raises
    FG0765 for another lab's object. Raises FG0776 if the step refuses to overwrite objects that the lab did
    not create, as a Secret's step does.
    """
    meta = live["metadata"]
    ref = replace(ObjectRef.of(manifest), namespace=meta.get("namespace", ""), uid=meta["uid"])
    # Labs that have both recorded an object go on sharing it.
    if ref.uid not in task.view.recorded_uids and (lab := other_lab(live, task.kube, task.context.owner)):
        raise taken(task.name, ref, lab)
    live = take_from_chart(task, ref, manifest, live)
    if claim := data_claim(live, FIELD_MANAGER):
        live = task.kube.patch(*ref.address, claim)
    if is_owned(live, task.context.owner):
        return None if delete_for_recreation(task, ref) else live
    is_protected = task.step.refuses_foreign_objects()
    if is_protected and all(recorded.uid != ref.uid for recorded in task.context.previous):
        raise NotOurs(
            "FG0776",
            f"{task.name}: {ref} does not belong to this lab",
            why="it already exists, and `down` could not restore its values",
            hint="choose another name, or set `overwrite: true` on the step",
            changed=False,
        )
    return live
