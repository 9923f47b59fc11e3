"""Images, their builds, and their loading into clusters."""

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum
from typing import TYPE_CHECKING

from forge.plan.resources.fields import HASHED_AS_EMPTY, HASHED_IF_SET, NOT_HASHED, Secret
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.plan.build_context.context_copies import ContextCopy


class PullPolicy(StrEnum):
    """When to pull an image. With NEVER it must already be present."""

    MISSING = "missing"
    NEVER = "never"


class LiveRule(Frozen):
    """A rule that copies edited source files into an image instead of building it again.

    Attributes:
        source: A path in the build context, or empty for all of it.
        restart: Patterns such as `service/db`, for the services and workloads that restart after an edit.
        exclude: .dockerignore patterns for the files that the rule does not copy.
        reload: Patterns for the targets in `restart` that need no restart. They get a copy of the files, and
            then `signal`.
        ignores_runs: True if the user declares that no later RUN instruction derives anything from the files.
    """

    source: str
    target: str
    restart: tuple[str, ...]
    exclude: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)
    reload: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)
    signal: str | None = field(default=None, metadata=NOT_HASHED)
    ignores_runs: bool = field(default=False, metadata=NOT_HASHED)


class LiveSources(Frozen):
    """An image build's inputs, split into the files that a live update can copy and everything else.

    Attributes:
        files: The digest of each file that a live-update rule copies.
        other_inputs: A keyed hash of all other build inputs.
        is_rebuilt: True if this run does a full build, whatever has changed.
        copies: The paths of the build context that the Containerfile copies or mounts.
    """

    rules: tuple[LiveRule, ...]
    files: Mapping[str, str]
    other_inputs: str
    is_rebuilt: bool = False
    copies: tuple[ContextCopy, ...] = field(default=(), metadata=NOT_HASHED)


class BuildCredential(Frozen):
    """A secret or an SSH key that a build may mount.

    Attributes:
        path: The absolute path of its file. An SSH key without one stands for the user's agent.
        value: The content of a secret that has no file.
    """

    id: str
    path: str | None = None
    value: Secret | None = None


class BuildRecipe(Frozen):
    """Inputs of an image build.

    Attributes:
        context, file: Absolute paths; `file` defaults to the context's Containerfile or Dockerfile.
        digest: A hash of the build's files, apart from those that a live update can copy (`live`).
        target: The stage to build; None for the last.
        parents: The base images, as in FROM.
        inputs: A short hash of each file, by its path from the context, to report which files have changed.
        no_cache: If True, the build ignores the builder's cache, and runs every instruction again.
        contexts: The name of each additional context, and its source as `--build-context` spells it.
        secrets, ssh: The secrets and SSH keys that the build may mount. As with the builder's cache, changing
        them causes no rebuild.
        state_dir: The lab's state directory, which the build must not copy.
        logs_dir: Likewise, the folder in which a failed `test` saves the lab's logs.
    """

    context: str
    file: str | None = None
    args: Mapping[str, Secret] = field(default_factory=dict)
    digest: str = ""
    target: str | None = field(default=None, metadata=HASHED_IF_SET)
    live: LiveSources | None = field(default=None, metadata=HASHED_IF_SET)
    parents: tuple[str, ...] = field(default=(), repr=False, metadata=NOT_HASHED)
    inputs: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False, metadata=NOT_HASHED)
    no_cache: bool = field(default=False, metadata=NOT_HASHED)
    contexts: tuple[tuple[str, str], ...] = field(default=(), metadata=HASHED_IF_SET)
    secrets: tuple[BuildCredential, ...] = field(default=(), metadata=NOT_HASHED)
    ssh: tuple[BuildCredential, ...] = field(default=(), metadata=NOT_HASHED)
    state_dir: str | None = field(default=None, repr=False, metadata=NOT_HASHED)
    logs_dir: str | None = field(default=None, repr=False, metadata=NOT_HASHED)


class ImageResource(Frozen):
    """A container image.

    Attributes:
        process: The command that runs in place of the image on the embedded runtime. () runs the service's
            args directly, and None means that no command is configured.
        build: How to build the image, or None if it is pulled or already present.
    """

    reference: str
    pull: PullPolicy = field(default=PullPolicy.MISSING, metadata=HASHED_AS_EMPTY)
    process: tuple[str, ...] | None = field(default=None, metadata=HASHED_AS_EMPTY)
    build: BuildRecipe | None = None
    platform: str | None = field(default=None, metadata=HASHED_IF_SET)


class RegistryRoute(Frozen):
    """An image's two names in the local registry: the engine pushes to one, and nodes pull the other."""

    push: str
    pull: str


class LoadResource(Frozen):
    """An image that must be on every node of a cluster, or in a registry for an existing one.

    Attributes:
        full_name: The cluster's name in kind.
        via: The image's names in the lab's local registry, if it reaches the nodes through that registry.
        push: The reference to which the image is pushed instead of being loaded onto nodes, if any.
    """

    reference: str
    cluster: str
    full_name: str = ""
    via: RegistryRoute | None = field(default=None, metadata=HASHED_IF_SET)
    push: str | None = field(default=None, metadata=HASHED_IF_SET)


class MirrorsResource(Frozen):
    """The containerd mirror settings that point a KIND cluster's nodes at the lab's registry and caches.

    Attributes:
        hosts: Registry -> its hosts.toml.
        discovery: The KEP-1755 description of the local registry, if any.
    """

    cluster: str
    full_name: str
    hosts: Mapping[str, str]
    discovery: str | None = None
