"""Schema of a service's dependsOn."""

from typing import Annotated, Any, Literal

from pydantic import (
    BeforeValidator,
    Field,
    GetJsonSchemaHandler,
    field_validator,
    model_validator,
)
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from forge.spec.fields import (
    Label,
    SpecModel,
    or_string,
)

Condition = Literal["started", "healthy", "completed"]
COMPOSE_CONDITIONS = {
    "service_started": "started",
    "service_healthy": "healthy",
    "service_completed_successfully": "completed",
}


class Dependency(SpecModel):
    """A service this one waits for. A plain name is short for an object with only that name."""

    name: Label = Field(description="The service to wait for.")
    condition: Condition | None = Field(
        default=None,
        description=(
            "State to wait for: started, healthy (its health check passes) or completed (it exited with"
            " 0). Defaults to healthy if the service has a health check and healthGate, otherwise "
            "started."
        ),
    )

    @field_validator("condition", mode="before")
    @classmethod
    def _from_compose(cls, value: object) -> object:
        return COMPOSE_CONDITIONS.get(str(value), value)

    @model_validator(mode="before")
    @classmethod
    def _from_name(cls, value: Any) -> Any:
        return {"name": value} if isinstance(value, str) else value

    @classmethod
    def __get_pydantic_json_schema__(cls, core: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        return or_string(handler(core), handler, "The service to wait for.")


def _dependency_list(value: object) -> object:
    if isinstance(value, str):
        return [value]
    if not isinstance(value, dict) or not all(isinstance(one, dict | None) for one in value.values()):
        return value
    return [{**(settings or {}), "name": name} for name, settings in value.items()]


_FORMS = BeforeValidator(
    _dependency_list, json_schema_input_type=list[Dependency] | str | dict[str, dict[str, str] | None]
)


Dependencies = Annotated[tuple[Dependency, ...], _FORMS]
