"""The `kustomize` step."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.spec.fields import RelativePath
from forge.stack.apply import ManifestFilesStep
from forge.stack.exec.commands import command_failed
from forge.stack.inputs import StepInput
from forge.stack.objects.kustomization_files import read_kustomization
from forge.stack.objects.kustomized import build_kustomized, with_helm_advice
from forge.stack.step import StepSources
from forge.stack.template import Scope


@final
class KustomizeStep(ManifestFilesStep):
    """Builds a kustomization with kubectl and applies it."""

    SHOWN = ("path",)
    TEMPLATED = ("path", "images", "patches")
    RERUNS = True

    type: Literal["kustomize"] = Field(description="Build and apply a kustomization.")
    path: RelativePath = Field(description="Folder of the kustomization.")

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
