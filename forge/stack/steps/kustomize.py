"""The `kustomize` step."""

from collections.abc import Iterable, Iterator, Sequence
from operator import not_
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.plan.objects import Object, ObjectRef
from forge.spec.fields import NonBlank, RelativePath
from forge.stack.apply import ManifestFilesStep
from forge.stack.exec.commands import command_failed
from forge.stack.helm import kept_data, passwords
from forge.stack.inputs import StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.objects.kustomization_files import read_kustomization
from forge.stack.objects.kustomized import build_kustomized, with_helm_advice
from forge.stack.step import StepSources
from forge.stack.task import StepResult, StepTask
from forge.stack.template import Scope


@final
class KustomizeStep(ManifestFilesStep):
    """Builds a kustomization with kubectl and applies it."""

    SHOWN = ("path",)
    TEMPLATED = ("path", "images", "patches")
    RERUNS = True

    type: Literal["kustomize"] = Field(description="Build and apply a kustomization.")
    path: RelativePath = Field(description="Folder of the kustomization.")
    may_regenerate: tuple[NonBlank, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Keys of the Secrets of its `helmCharts`, as KEY or SECRET/KEY, that a build may "
        "generate anew although the step has a volume claim.",
    )

    def inputs(self) -> Iterable[StepInput]:
        yield _Kustomization(self.path, ("path",))
        yield from super().inputs()

    def programs(self) -> Iterable[str]:
        yield "kubectl"

    def manifests(self, sources: StepSources) -> Iterable[tuple[str, bytes]]:
        argv = ("kubectl", "kustomize", *self._flags(sources), str(sources.files.path(self.path)))
        result = sources.lab.tools.run(argv, progress=lambda _: None, cancel=sources.cancel)
        if result.exit_code:
            error = command_failed(sources.name, "kubectl kustomize", result.exit_code, result.lines)
            raise with_helm_advice(error)
        yield f"{self.path} (built)", result.whole_output("kubectl kustomize")

    def kustomized(self, sources: StepSources) -> bytes:
        """Return the built kustomization with the step's `images` and `patches` applied.

        kustomize gets the kustomization's folder as its base, and not the built objects, so that a patch may
        refer to an object by the name that it had before `namePrefix`.
        """
        return build_kustomized(
            sources.files.path(self.path), self.images, self.patches, sources, self._flags(sources)
        )

    def apply(self, task: StepTask, documents: Sequence[ManifestDocument]) -> StepResult:
        """Apply the built objects, unless that would replace a password beside a volume claim (FG0880).

        kustomize renders a chart with `helm template`, where `lookup` finds nothing. So even a chart that
        keeps its password under helm generates a new one in each build.
        """

        def placed(built: Sequence[ManifestDocument]) -> list[Object]:
            return [task.view.namespaces.manifest(one.object) for one in built]

        manifests = {ObjectRef.of(one): one for one in placed(documents)}
        has_secrets = any(map(passwords.is_secret, manifests.values()))
        is_reinstalled = has_secrets and kept_data.has_left_claims(manifests, task.kube)
        generated = passwords.regenerated_keys(
            manifests.values(),
            lambda: placed(self.documents(task.sources)),
            task.kube,
            self.may_regenerate,
            manifests.values() if is_reinstalled else (),
        )
        storage = kept_data.storage_among(manifests, task.kube) if generated else []
        if storage and task.context.is_untouched():
            task.context.progress(f"{self.path} is unchanged, and applying it would replace its Secret")
            built = {ref.identity for ref in manifests}
            return StepResult(tuple(ref for ref in task.context.previous if ref.identity in built))
        if storage and not passwords.is_accepted(task, generated):
            what, claims = f"{task.name} was not applied", kept_data.claims_among(storage)
            discard = kept_data.discard_advice(storage, task.cluster)
            raise passwords.rejection(
                task, what, generated, claims, "its `valuesInline` or `valuesFile`", discard
            )
        return super().apply(task, documents)

    def _flags(self, sources: StepSources) -> list[str]:
        """Return the flags that the kustomization needs. Raises if it loads a file from outside spec.root."""
        found = read_kustomization(self.path, sources.files.within(ANY_ROOT))
        for name in found.outside:
            sources.files.path(name)
        return ["--enable-helm", *(["--load-restrictor=LoadRestrictionsNone"] if found.outside else [])]

    def may_install_cni(self) -> bool:
        return True


class _Kustomization(StepInput):
    """A kustomization as a step's input: the files of its folder and its local bases, and those they load."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        files.path(self.name)  # only the bases may lie outside spec.root
        wide = files.within(ANY_ROOT)
        return ((name, wide.digest(name)) for name in read_kustomization(self.name, wide).files)
