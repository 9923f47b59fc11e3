"""The registry of step types, and the stacks and loops that hold steps."""

from __future__ import annotations

from functools import reduce
from operator import not_, or_
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Annotated, Literal, TypeAlias

from pydantic import Field

from forge.spec.fields import NonBlank, SpecModel, Text
from forge.stack.step import BaseStep, StepType

__all__ = ["STEP_TYPES", "BaseStep", "ForEachStep", "Stack", "Step", "StepType"]


class ForEachStep(BaseStep):
    """Repeats steps for each item of a list among the cluster's properties."""

    TEMPLATED = ("property",)
    type: Literal["for-each"] = Field(description="Repeat steps for each item of a list.")
    property: NonBlank = Field(description="Name of the list in clusters[].properties; at most 256 items.")
    steps: tuple[Step, ...] = Field(min_length=1, description="Steps to repeat; `item` is the current item.")

    def leaves(self) -> list[StepType]:
        return [leaf for inner in self.steps for leaf in inner.leaves()]


STEP_TYPES: tuple[type[Step], ...] = (
    resolve_name("forge.stack.steps.url:UrlStep"),
    resolve_name("forge.stack.steps.manifest:ManifestStep"),
    resolve_name("forge.stack.steps.kustomize:KustomizeStep"),
    resolve_name("forge.stack.steps.helm:HelmStep"),
    resolve_name("forge.stack.steps.deployment:DeploymentStep"),
    resolve_name("forge.stack.steps.service:ServiceStep"),
    resolve_name("forge.stack.steps.wait:WaitStep"),
    resolve_name("forge.stack.steps.exec:ExecStep"),
    ForEachStep,
    resolve_name("forge.stack.steps.metallb_auto_pool:MetallbAutoPoolStep"),
    resolve_name("forge.stack.steps.core_dns_forward:CoreDnsForwardStep"),
    resolve_name("forge.stack.steps.capture:CaptureStep"),
    resolve_name("forge.stack.steps.template_manifest:TemplateManifestStep"),
    resolve_name("forge.stack.steps.template_file:TemplateFileStep"),
    resolve_name("forge.stack.steps.configmap:ConfigMapStep"),
    resolve_name("forge.stack.steps.secret:SecretStep"),
    resolve_name("forge.stack.steps.kubeconfig:KubeconfigStep"),
    resolve_name("forge.stack.steps.delete:DeleteStep"),
    resolve_name("forge.stack.steps.http_wait:HttpWaitStep"),
)
"""In the order that messages and the schema list them."""

if TYPE_CHECKING:  # other code sees only what every type states
    Step: TypeAlias = StepType | ForEachStep
else:
    Step = Annotated[reduce(or_, STEP_TYPES), Field(discriminator="type")]


class Stack(SpecModel):
    """Steps that are applied to a cluster in order."""

    description: Text | None = Field(default=None, description="Purpose of the stack.")
    after: tuple[Annotated[Text, Field(pattern=r"^([a-z0-9-]+/)?[a-z0-9-]+$")], ...] = Field(
        default=(),
        exclude_if=not_,
        description="Stacks to apply first: `<cluster>/<stack>`, or `<stack>` for every cluster that has it.",
    )
    steps: tuple[Step, ...] = Field(default=(), description="The steps, in order.")
