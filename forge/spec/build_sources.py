"""Schema of what a build may read besides its context: additional contexts, secrets and SSH keys."""

from typing import Annotated, Self

from pydantic import Field, model_validator

from forge.spec.fields import (
    ImageName,
    MountSource,
    RelativePath,
    SpecModel,
    Text,
    missing_field_error,
)

ContextName = Annotated[Text, Field(pattern=r"^[^\s=]+$")]
_Id = Annotated[Text, Field(pattern=r"^[\w./-]+$")]


class BuildContext(SpecModel):
    """An additional context, which the build file names in `FROM` or `COPY --from`."""

    path: RelativePath | None = Field(default=None, description="A folder. An edit in it rebuilds the image.")
    image: ImageName | None = Field(
        default=None, description="An image. If the lab builds it, that happens first."
    )
    url: Annotated[Text, Field(pattern=r"^((https?|git)://[^@\s]+|(ssh://)?git@[^@\s]+)$")] | None = Field(
        default=None,
        description="A Git repository or an archive, without credentials. Forge does not notice its changes.",
    )

    @model_validator(mode="after")
    def _has_one_source(self) -> Self:
        if [self.path, self.image, self.url].count(None) != 2:
            raise missing_field_error("FG0104", "needs exactly one of path, image and url")
        return self


class BuildSecret(SpecModel):
    """A secret for `RUN --mount=type=secret`. A new value does not rebuild the image."""

    id: _Id = Field(description="The id by which the build file mounts it.")
    file: MountSource | None = Field(
        default=None, description="The file that holds it: relative to forge.yaml, or absolute."
    )
    value: Text | None = Field(
        default=None, repr=False, description="Its value, usually an input such as `${env:NPM_TOKEN}`."
    )

    @model_validator(mode="after")
    def _has_one_source(self) -> Self:
        if (self.file is None) == (self.value is None):
            raise missing_field_error("FG0104", "needs either file or value")
        return self


class BuildSsh(SpecModel):
    """An SSH agent or key for `RUN --mount=type=ssh`."""

    id: _Id = Field(default="default", description="The id by which the build file mounts it.")
    path: MountSource | None = Field(
        default=None, description="A private key or an agent's socket. Defaults to `SSH_AUTH_SOCK`."
    )
