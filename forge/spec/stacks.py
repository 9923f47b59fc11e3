"""Schema of a stack and of the `for-each` step.

A step type holds both its schema and the code that runs it, and a lab without stacks needs neither. So the
registry in forge/spec/steps.py is imported only when pydantic builds the validator of `Stack`, and
`DeferredStack` keeps that validator out of the one for the whole file.
"""

from functools import reduce
from operator import not_, or_
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import Field, GetCoreSchemaHandler, GetPydanticSchema
from pydantic_core import CoreSchema, core_schema

from forge.spec.fields import NonBlank, SpecModel, Text
from forge.stack.step import BaseStep, StepType
from forge.threads import IMPORT_LOCK

__all__ = ["BaseStep", "DeferredStack", "ForEachStep", "Stack", "Step", "StepType", "step_types"]


def step_types() -> tuple[type[Step], ...]:
    """Import and return every step type."""
    with IMPORT_LOCK:
        from forge.spec.steps import STEP_TYPES

    return STEP_TYPES


def _any_step_type(_: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
    return handler.generate_schema(Annotated[reduce(or_, step_types()), Field(discriminator="type")])


if TYPE_CHECKING:  # other code sees only what every type states
    type Step = "StepType | ForEachStep"
else:
    Step = Annotated[BaseStep, GetPydanticSchema(_any_step_type)]


class ForEachStep(BaseStep):
    """Repeats steps for each item of a list among the cluster's properties."""

    TEMPLATED = ("property",)
    type: Literal["for-each"] = Field(description="Repeat steps for each item of a list.")
    property: NonBlank = Field(description="Name of the list in clusters[].properties; at most 256 items.")
    steps: tuple[Step, ...] = Field(min_length=1, description="Steps to repeat; `item` is the current item.")

    def leaves(self) -> list[StepType]:
        return [leaf for inner in self.steps for leaf in inner.leaves()]


class Stack(SpecModel):
    """Steps that are applied to a cluster in order."""

    description: Text | None = Field(default=None, description="Purpose of the stack.")
    after: tuple[Annotated[Text, Field(pattern=r"^([a-z0-9-]+/)?[a-z0-9-]+$")], ...] = Field(
        default=(),
        exclude_if=not_,
        description="Stacks to apply first: `<cluster>/<stack>`, or `<stack>` for every cluster that has it.",
    )
    steps: tuple[Step, ...] = Field(default=(), description="The steps, in order.")


def _built_stack() -> type[Stack]:
    with IMPORT_LOCK:
        Stack.model_rebuild()  # does nothing the second time
    return Stack


def _validate_stack(value: object) -> Stack:
    return _built_stack().model_validate(value)


DeferredStack = Annotated[
    Stack,
    GetPydanticSchema(
        get_pydantic_core_schema=lambda *_: core_schema.no_info_plain_validator_function(_validate_stack),
        get_pydantic_json_schema=lambda _, handler: handler(_built_stack().__pydantic_core_schema__),
    ),
]
"""A pydantic field type for a `Stack`, whose validator is built only when a stack is first read.

A lab without stacks therefore never imports the step types.
"""
