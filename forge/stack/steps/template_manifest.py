"""The `template-manifest` step."""

from collections.abc import Iterable
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.spec.fields import RelativePath
from forge.stack.apply import NamespacedFilesStep, mentions_metallb
from forge.stack.inputs import StepInput, Template
from forge.stack.step import StepSources
from forge.stack.template import Scope, render_file


@final
class TemplateManifestStep(NamespacedFilesStep):
    """Renders a manifest file and applies it."""

    SHOWN = ("path",)
    TEMPLATED = ("path", "images", "patches")

    type: Literal["template-manifest"] = Field(description="Render and apply a manifest.")
    path: RelativePath = Field(description="The template.")

    def inputs(self) -> Iterable[StepInput]:
        yield Template(self.path, ("path",))
        yield from super().inputs()

    def manifests(self, sources: StepSources) -> Iterable[tuple[str, bytes]]:
        return self.local_manifests(sources.scope, sources.files)

    def local_manifests(self, scope: Scope, files: Files) -> Iterable[tuple[str, bytes]]:
        yield self.path, render_file(self.path, scope, files)

    def needs_load_balancer(self, files: Files | None) -> bool:
        return "metallb" in (self.namespace or "") or mentions_metallb(self.path, files)
