"""Schema of the `images` and `patches` of a step, which have the same fields as in Kustomize."""

from typing import Self

from pydantic import Field, model_validator

from forge.spec.fields import Flag, NonBlank, RelativePath, SpecModel, Text, field_error, missing_field_error


class ImageOverride(SpecModel):
    """Replaces an image in the step's objects, as `kustomize edit set image` does."""

    name: NonBlank = Field(description="The image as the objects name it, without its tag.")
    new_name: NonBlank | None = Field(default=None, description="Its new name, without a tag.")
    new_tag: NonBlank | None = Field(default=None, description="Its new tag.")
    digest: NonBlank | None = Field(default=None, description="Its new digest, such as sha256:...")

    @model_validator(mode="after")
    def _changes_something(self) -> Self:
        if not (self.new_name or self.new_tag or self.digest):
            raise field_error("FG0105", "this entry changes nothing", "add newName, newTag or digest")
        return self


class PatchTarget(SpecModel):
    """The objects to patch. An object must match every filter that is set."""

    group: Text | None = Field(default=None, description="Only this API group.")
    version: Text | None = Field(default=None, description="Only this API version.")
    kind: Text | None = Field(default=None, description="Only this kind.")
    name: Text | None = Field(default=None, description="Only names that match this regular expression.")
    namespace: Text | None = Field(default=None, description="Only this namespace.")
    label_selector: Text | None = Field(default=None, description="Only these labels, such as app=web.")
    annotation_selector: Text | None = Field(default=None, description="Only these annotations.")


class PatchOptions(SpecModel):
    """What a strategic merge patch may change besides an object's content."""

    allow_name_change: Flag = Field(default=False, description="The object takes the patch's name.")
    allow_kind_change: Flag = Field(default=False, description="The object takes the patch's kind.")


class Patch(SpecModel):
    """A strategic merge patch or a JSON patch for the step's objects."""

    patch: NonBlank | None = Field(default=None, repr=False, description="The patch, as YAML or JSON text.")
    path: RelativePath | None = Field(
        default=None, description="A file with the patch instead. Its content is not a template."
    )
    target: PatchTarget | None = Field(default=None, description="What to patch. A JSON patch needs it.")
    options: PatchOptions | None = Field(default=None, description="Lets the patch rename an object.")

    @model_validator(mode="after")
    def _has_one_source(self) -> Self:
        if (self.patch is None) == (self.path is None):
            raise missing_field_error(
                "FG0105", "a patch needs either `patch` or `path`", "set exactly one of them"
            )
        return self
