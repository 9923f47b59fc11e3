"""Schema of spec.images, and the normal form of an image reference."""

import posixpath
import re
from collections.abc import Mapping, Sequence
from operator import not_
from typing import Annotated, Any, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, StrictBool, WithJsonSchema, model_validator

from forge.spec.build_sources import BuildContext, BuildSecret, BuildSsh, ContextName
from forge.spec.expression import NoCondition, as_text, evaluate_when
from forge.spec.fields import (
    AbsolutePath,
    ContainerVariable,
    EnvValue,
    ImageName,
    Label,
    NonBlank,
    RelativePath,
    SpecModel,
    Text,
    field_error,
    missing_field_error,
)
from forge.spec.parser.nodes import ListNode, Node, ScalarNode, at, child

DEFAULT_PLATFORM_VARIABLE = "DOCKER_DEFAULT_PLATFORM"
_RESTARTABLE = r"(service|deployment|statefulset|daemonset)/[a-z0-9.*-]{1,253}"


def qualify(reference: str) -> str:
    """Return an image reference in containerd's full form, such as `docker.io/library/app:latest`.

    If the reference has a digest, its tag is dropped.
    """
    name, has_digest, digest = reference.partition("@")
    registry, slash, path = name.partition("/")
    if not slash or not ("." in registry or ":" in registry or registry == "localhost"):
        registry, path = "docker.io", name
    if registry in ("docker.io", "index.docker.io"):
        registry, path = "docker.io", path if "/" in path else f"library/{path}"
    path, _, tag = path.partition(":")
    return f"{registry}/{path}@{digest}" if has_digest else f"{registry}/{path}:{tag or 'latest'}"


def declared_name(images: Sequence[Image], reference: str) -> str:
    """Return the name of the entry of *images* that is the same image as *reference*.

    If there is none, *reference* is returned unchanged.
    """
    equal = [image.name for image in images if qualify(image.name) == qualify(reference)]
    return equal[0] if equal and reference not in equal else reference


def _one_or_more(value: Any) -> Any:
    return (value,) if isinstance(value, str) else value


def _pushable(reference: str) -> str:
    """Validate a `push` reference: it must start with a registry and have no digest.

    A short name would otherwise publish the image on Docker Hub.
    """
    if "@" in reference or qualify(reference).partition("/")[0] != reference.partition("/")[0]:
        help_ = "for example registry.example.com/team/app:dev"
        raise field_error("FG0850", "must start with a registry and have no digest", help_)
    return reference


def _in_context(path: str) -> str:
    if not path.strip() or posixpath.normpath(path).partition("/")[0] in ("", ".."):
        help_ = "write it relative to build.context; `.` is the whole context"
        raise field_error("FG0857", "must be a path inside the build context", help_)
    return path


def _below_root(path: str) -> str:
    if not posixpath.normpath(path).strip("/"):
        raise field_error("FG0857", "must not be the image's root", "map each directory or file by itself")
    return path


def _restartable(pattern: str) -> str:
    if not re.fullmatch(_RESTARTABLE, pattern):
        help_ = "write service/NAME, deployment/NAME, statefulset/NAME or daemonset/NAME; NAME may contain *"
        raise field_error("FG0857", f'"{pattern[:70]}" names no service or workload', help_)
    return pattern


def _is_wanted(when: str) -> bool | None:
    """Evaluate an image's `when`. Returns None if it is no condition, such as `yes` or a missing input."""
    if "${env:" in when or "{{" in when:
        return None
    try:
        return evaluate_when(when, str)
    except NoCondition:
        return None


def _condition(when: bool | str) -> bool | str:
    if _is_wanted(as_text(when)) is None:
        raise field_error("FG0104", "must be true, false or a comparison", 'for example "${env:BUILD} == 1"')
    return when


def drop_unwanted_images(root: Node) -> None:
    """Remove the images whose `when` is false from the YAML tree, after its inputs were substituted."""
    images = at(root, ("spec", "images"))
    if not isinstance(images, ListNode):
        return
    for image in tuple(images.items):
        when = child(image, "when")
        if (
            isinstance(when, ScalarNode)
            and _is_wanted("" if when.value is None else as_text(when.value)) is False
        ):
            images.items.remove(image)


class LiveUpdateRule(SpecModel):
    """A path whose edits are added to the image as a layer, without a rebuild.

    It is for files that the Dockerfile only copies.
    """

    source: Annotated[Text, AfterValidator(_in_context)] = Field(
        description="File or directory in the build context. Of nested sources, the innermost applies."
    )
    target: Annotated[AbsolutePath, AfterValidator(_below_root)] = Field(
        description="The absolute path of its copy in the image."
    )
    restart: (
        Annotated[tuple[Annotated[Text, AfterValidator(_restartable)], ...], Field(min_length=1)] | None
    ) = Field(
        default=None,
        description="What a change restarts, such as `service/web` or `deployment/api-*`, in every cluster "
        "and namespace. Defaults to everything that runs the image.",
    )
    exclude: tuple[NonBlank, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Files whose edits build in full, as .dockerignore patterns relative to the context.",
    )
    reload: tuple[Annotated[Text, AfterValidator(_restartable)], ...] = Field(
        default=(),
        exclude_if=not_,
        description="Services and workloads that reload changed files, named as in `restart`. "
        "`up --watch` copies the files into their containers instead of restarting them.",
    )
    signal: Literal["SIGHUP", "SIGUSR1", "SIGUSR2"] | None = Field(
        default=None,
        exclude_if=not_,
        description="Sent to each container of `reload` after the copy. Omit it for a file watcher.",
    )
    ignore_runs: bool = Field(
        default=False,
        exclude_if=not_,
        description="Do not warn that an edit skips the RUN instructions after the COPY of these files.",
    )

    @model_validator(mode="after")
    def _signal_has_receivers(self) -> Self:
        if self.signal and not self.reload:
            help_ = "name what gets the signal, such as reload: [deployment/web]"
            raise missing_field_error("FG0857", "`signal` needs `reload`", help_)
        return self


class Build(SpecModel):
    """How an image is built from a folder."""

    context: RelativePath = Field(description="Build context directory.")
    file: RelativePath | None = Field(
        default=None, description="Build file. Defaults to the context's Containerfile or Dockerfile."
    )
    args: Mapping[ContainerVariable, EnvValue] = Field(
        default_factory=dict, repr=False, description="Build arguments."
    )
    target: Annotated[Text, Field(pattern=r"^[A-Za-z][A-Za-z0-9_.-]*$")] | None = Field(
        default=None, description="Stage of a multi-stage build file to build. Defaults to the last."
    )
    live_update: tuple[LiveUpdateRule, ...] = Field(
        default=(),
        description="Paths whose edits reach the image without a build; other changes build in full.",
    )
    additional_contexts: Mapping[ContextName, BuildContext] = Field(
        default_factory=dict,
        exclude_if=not_,
        description="Further folders and images, by the name that the build file uses.",
    )
    secrets: tuple[BuildSecret, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Secrets that the build may mount. They stay out of the image.",
    )
    ssh: tuple[BuildSsh, ...] = Field(
        default=(), exclude_if=not_, description="SSH agents and keys that the build may use."
    )

    @property
    def context_folders(self) -> dict[str, str]:
        """The additional contexts that are folders, by name."""
        return {name: one.path for name, one in self.additional_contexts.items() if one.path is not None}


class Image(SpecModel):
    """How an image is obtained, and the command that replaces it on the embedded runtime."""

    name: ImageName = Field(description="Image reference, as used by services and pods.")
    build: Build | None = Field(
        default=None, description="Build settings. Omit them for a pulled or local image."
    )
    pull: Literal["missing", "never"] = Field(
        default="missing", description="missing: pulled when it is not present. never: it must be present."
    )
    platform: Annotated[Text, Field(pattern=r"^\w[\w./-]*$")] | None = Field(
        default=None,
        description="Platform to pull, build and run, such as linux/amd64. Defaults to "
        "`DOCKER_DEFAULT_PLATFORM` unless the image has `load`, and otherwise to the engine's.",
    )
    process: tuple[Text, ...] | None = Field(
        default=None,
        description="Command that replaces the image on the embedded runtime; [] runs the service's args.",
    )
    load: Annotated[
        tuple[Label, ...],
        BeforeValidator(_one_or_more),
        WithJsonSchema({"anyOf": [{"const": "all"}, {"type": "array", "items": {"type": "string"}}]}),
    ] = Field(default=(), description="Clusters it is loaded into, by name, or `all`.")
    push: Annotated[ImageName, AfterValidator(_pushable)] | None = Field(
        default=None,
        description="Reference, with its registry, that it is pushed to for the existing clusters in `load`.",
    )

    when: Annotated[StrictBool | Text, AfterValidator(_condition)] | None = Field(
        default=None,
        exclude_if=not_,
        description="Leave this entry out unless this is true: `a == b`, `a != b`, or an input.",
    )

    def is_loaded_into(self, cluster: str) -> bool:
        return cluster in self.load or "all" in self.load
