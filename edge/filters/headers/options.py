"""Options of the `headers` filter."""

from pydantic import Field, model_validator

from edge.config.headers import HeaderField, HeaderName
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `headers` filter.

    Changes apply in the order remove, set, add.

    request_add: request headers to add, keeping existing values.
    request_set: request headers to set, replacing existing values.
    request_remove: names of request headers to remove.
    response_add: response headers to add, keeping existing values.
    response_set: response headers to set, replacing existing values.
    response_remove: names of response headers to remove.
    """

    request_add: list[HeaderField] = Field(default_factory=list)
    request_set: list[HeaderField] = Field(default_factory=list)
    request_remove: list[HeaderName] = Field(default_factory=list)
    response_add: list[HeaderField] = Field(default_factory=list)
    response_set: list[HeaderField] = Field(default_factory=list)
    response_remove: list[HeaderName] = Field(default_factory=list)

    @model_validator(mode="after")
    def _check_not_empty(self) -> Options:
        if not self.model_fields_set:
            raise ValueError("needs at least one header to add, set or remove")
        return self
