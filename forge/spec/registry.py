"""Schema of spec.registry."""

import re
from typing import Annotated, Final, Self

from pydantic import AfterValidator, Field, model_validator

from forge.spec.fields import Flag, ImageName, Integer, SpecModel, Text, field_error, missing_field_error
from forge.spec.images import qualify

LOCAL: Final = "local-registry"
"""The name of the service that runs the lab's local image registry."""

_HOST = r"[a-z0-9]+(?:[.-]+[a-z0-9]+)*(?::[0-9]{1,5})?"
_MAX_HOST = 200
"""The maximum length of a cached registry's host name.

The host becomes part of the cache volume's name, which must fit in a file name.
"""


def _host(value: str) -> str:
    if (
        len(value) > _MAX_HOST
        or not re.fullmatch(_HOST, value)
        or not qualify(f"{value}/a/b").startswith(f"{value}/a/")
    ):
        help_ = "write it as image references do, such as docker.io or registry.example.com:5000"
        raise field_error("FG0851", "not the host of a registry", help_)
    return value


def _url(value: str) -> str:
    if not re.fullmatch(rf"https?://{_HOST}/?", value):
        help_ = "write https://HOST[:PORT], and put a login in username and password"
        raise field_error("FG0851", "not the URL of a registry", help_)
    return value.removesuffix("/")


class Cache(SpecModel):
    """A pull-through cache of one upstream registry. Its images outlive `down`, and labs share them."""

    host: Annotated[Text, AfterValidator(_host)] = Field(
        description="The registry as image references name it, such as docker.io."
    )
    url: Annotated[Text, AfterValidator(_url)] | None = Field(
        default=None, description="Where the cache downloads from. Defaults to the host, over HTTPS."
    )
    username: Text = Field(default="", description="Login at the upstream. Empty for anonymous pulls.")
    password: Text = Field(default="", repr=False, description="Its password or token; use a secret input.")

    @model_validator(mode="after")
    def _has_whole_login(self) -> Self:
        if bool(self.username) != bool(self.password):
            raise missing_field_error("FG0851", "a login needs both username and password")
        return self

    @property
    def service(self) -> str:
        return "cache-" + re.sub("[.:]", "-", self.host)

    @property
    def upstream(self) -> str:
        return self.url or f"https://{'registry-1.docker.io' if self.host == 'docker.io' else self.host}"


class Registry(SpecModel):
    """Registries that run as services of the lab, and that its KIND nodes pull from."""

    image: ImageName = Field(
        default="registry:2", description="Image of CNCF Distribution, with `sh` and `registry` on its PATH."
    )
    local: Flag = Field(default=False, description="Whether to run a registry that built images go through.")
    port: Annotated[Integer, Field(ge=0, le=65535)] = Field(
        default=0, description="Port of the local registry on 127.0.0.1. With 0, Forge picks a free one."
    )
    caches: tuple[Cache, ...] = Field(default=(), description="Pull-through caches, one for each upstream.")

    @model_validator(mode="after")
    def _port_has_a_registry(self) -> Self:
        if self.port and not self.local:
            raise field_error("FG0851", "port is only for the local registry", "add local: true")
        return self
