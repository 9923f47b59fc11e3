"""The schema of `spec.forwards`."""

import re
from typing import Annotated

from pydantic import Field, PlainValidator, WithJsonSchema

from forge.spec.fields import Address, Integer, Label, SpecModel, Text, field_error

_PORT_NAME = r"^(?=.*[a-z])[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"


def _service_port(value: object) -> int | str:
    if type(value) is int and 1 <= value <= 65535:
        return value
    if isinstance(value, str) and re.fullmatch(_PORT_NAME, value):
        return value
    raise field_error("FG0104", "invalid Service port", "write its name, or 1 to 65535 without quotes")


ServicePort = Annotated[
    int | str,
    PlainValidator(_service_port, json_schema_input_type=int | str),
    WithJsonSchema(
        {
            "anyOf": [
                {"type": "integer", "minimum": 1, "maximum": 65535},
                {"type": "string", "pattern": _PORT_NAME},
            ]
        }
    ),
]


class Forward(SpecModel):
    """A TCP port on this machine that leads to a Service in a cluster."""

    name: Label = Field(description="Name, unique among the forwards.")
    cluster: Text = Field(description="The cluster that has the Service.")
    namespace: Label | None = Field(
        default=None, description="The Service's namespace. Defaults to that of the cluster's context."
    )
    service: Label | None = Field(default=None, description="The Service. Defaults to `name`.")
    port: ServicePort | None = Field(
        default=None, description="The Service's port, by number or name. Optional if it has one TCP port."
    )
    local_port: Annotated[Integer, Field(ge=0, le=65535)] = Field(
        default=0, description="Port on this machine. With 0, Forge picks a free one and keeps it."
    )
    bind_address: Address = Field(
        default="127.0.0.1",
        description="Address to listen on. Anyone who can connect to it reaches the Service.",
    )
