"""The `manifest` step."""

from collections.abc import Iterable
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.spec.fields import RelativePath
from forge.stack.apply import NamespacedFilesStep, mentions_metallb
from forge.stack.directories import list_manifests
from forge.stack.inputs import Manifests, StepInput
from forge.stack.step import StepSources
from forge.stack.template import Scope


@final
class ManifestStep(NamespacedFilesStep):
    """Applies a manifest file or directory without templating."""

    SHOWN = ("path",)
    TEMPLATED = ("path", "images", "patches")

    type: Literal["manifest"] = Field(description="Apply a manifest file or folder.")
    path: RelativePath = Field(description="File, or folder whose *.yaml are applied in order.")

    def inputs(self) -> Iterable[StepInput]:
        yield Manifests(self.path, ("path",))
        yield from super().inputs()

    def manifests(self, sources: StepSources) -> Iterable[tuple[str, bytes]]:
        return self.local_manifests(sources.scope, sources.files)

    def local_manifests(self, scope: Scope, files: Files) -> Iterable[tuple[str, bytes]]:
        return ((name, files.read(name)) for name in list_manifests(self.path, files))

    def needs_load_balancer(self, files: Files | None) -> bool:
        return "metallb" in (self.namespace or "") or mentions_metallb(self.path, files)
