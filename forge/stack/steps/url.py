"""The `url` step."""

from collections.abc import Iterable
from typing import Literal, final

from pydantic import Field

from forge.spec.fields import HttpsUrl, Sha256
from forge.stack.apply import NamespacedFilesStep
from forge.stack.step import StepSources
from forge.stack.task import StepResult, StepTask


@final
class UrlStep(NamespacedFilesStep):
    """Downloads a manifest, compares its checksum and applies it."""

    SHOWN = ("url",)
    TEMPLATED = ("url", "sha256", "images", "patches")
    RERUNS = True

    type: Literal["url"] = Field(description="Download, check and apply a manifest.")
    url: HttpsUrl = Field(description="HTTPS URL of the manifest.")
    sha256: Sha256 = Field(description="SHA-256 of its bytes as 64 hex digits, or one template.")

    def manifests(self, sources: StepSources) -> Iterable[tuple[str, bytes]]:
        yield self.url, sources.lab.tools.download(self.url, self.sha256, cancel=sources.cancel)

    def run(self, task: StepTask) -> StepResult:
        task.context.progress(f"downloading {self.url}")
        return super().run(task)

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        return ()  # planning a new lab needs no network

    def may_install_cni(self) -> bool:
        return True
