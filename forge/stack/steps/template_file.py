"""The `template-file` step."""

from collections.abc import Iterable, Mapping
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef, StepOutput
from forge.spec.fields import RelativePath
from forge.stack.inputs import StepInput, Template
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask
from forge.stack.template import render_file


@final
class TemplateFileStep(RunnableStep):
    """Renders a template to a file."""

    SHOWN = ("target",)
    TEMPLATED = ("source", "target")

    DRIFT = "its file differs from the rendered template"

    type: Literal["template-file"] = Field(description="Render a file.")
    source: RelativePath = Field(description="The template.")
    target: RelativePath = Field(description="Output file, replaced atomically.")

    def inputs(self) -> Iterable[StepInput]:
        yield Template(self.source, ("source",))

    def outputs(self) -> Mapping[str, StepOutput]:
        return {"target": StepOutput("file", self.target)}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def programs(self) -> Iterable[str]:
        return ()

    def run(self, task: StepTask) -> StepResult:
        data = render_file(self.source, task.rendered.scope, task.files)
        return StepResult(outputs=task.write_output(self.target, data))

    def is_edited(self, sources: StepSources) -> bool:
        return sources.files.read(self.target) != render_file(self.source, sources.scope, sources.files)

    def keeps_its_file(self, sources: StepSources) -> bool:
        return not self.is_edited(sources)

    def needs_load_balancer(self, files: Files | None) -> bool:
        return False
