"""Options of the `json_body_field` filter."""

from typing import Annotated

from pydantic import Field, model_validator

from edge.config.headers import HeaderName
from edge.config.strict import StrictModel
from edge.config.values import ModelName
from grid.contract.inference import MAX_REQUEST_BYTES


class FieldMapping(StrictModel):
    """A field to copy.

    field: the top-level field to read.
    header: the request header that gets its value.
    """

    field: Annotated[str, Field(pattern=r"^[A-Za-z_][A-Za-z0-9_]{0,63}$")]
    header: HeaderName


class Options(StrictModel):
    """Options of the `json_body_field` filter.

    Needs `field` and `header`, or `fields`. Error statuses: 400, 413.

    field: the top-level field to read.
    header: the request header that gets its value.
    fields: several fields, each with its header.
    required: a request with a body must contain the field.
    max_body_bytes: a tighter body limit in bytes, since the whole body is buffered to find the field.
    allow_other_models: with `field: model`, forward fields such as `models` and `fallbacks`, by which a
        client can make some APIs run another model. By default they are dropped.
    default_models: with `field: model`, the model for a JSON request that names none, by its path.
    """

    field: Annotated[str, Field(pattern=r"^[A-Za-z_][A-Za-z0-9_]{0,63}$")] | None = None
    header: HeaderName | None = None
    fields: list[FieldMapping] = Field(default_factory=list)
    required: bool = True
    max_body_bytes: Annotated[int, Field(ge=1, le=1 << 30)] = MAX_REQUEST_BYTES
    allow_other_models: bool = False
    default_models: dict[str, ModelName] = Field(default_factory=dict, max_length=64)

    @model_validator(mode="after")
    def _one_form(self) -> Options:
        if (self.field is None) != (self.header is None) or (self.field is None) == (not self.fields):
            raise ValueError("needs field and header, or fields")
        return self

    @property
    def pairs(self) -> list[FieldMapping]:
        if self.field is not None and self.header is not None:
            return [FieldMapping(field=self.field, header=self.header)]
        return self.fields
