"""Build images with `docker build` or `podman build`.

Build arguments travel in the environment, never in argv, which every local user can read. That rules out
python-on-whales' build methods.
"""

import re
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from forge.errors import Interrupted, OperationFailed, ToolMissing
from forge.host import command
from forge.host.command import CommandResult
from forge.host.engine import Engine, EngineError
from forge.host.engine.errors import redact
from forge.host.images.build_context import Builder, build_input
from forge.host.images.build_flags import build_flags
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import BuildRecipe, ImageResource, Secret
from forge.spec.images import qualify

_FILE_NAMES: Final = ("Containerfile", "Dockerfile")
_STEP = re.compile(r"^(?:#\d+ \[(?:[^\]]* )?(\d+/\d+)\]|(?:\[\d+/\d+\] )?(?:Step|STEP) (\d+/\d+) ?:) ?(.*)$")
_ERROR_LINES = 20
_STEP_WIDTH = 80


def build_image(engine: Engine, image: ImageResource, progress: Progress, cancel: Cancel) -> str:
    """Build the image and return its id. Raises OperationFailed FG0711, ToolMissing FG0717 or FG0982."""
    reference, recipe = image.reference, image.build
    if recipe is None:
        raise ValueError(f"image {reference} has no build recipe")
    _require_client(engine)
    dockerfile = containerfile(reference, recipe)
    own_builder = engine.own_builder()
    argv = engine.argv("build", "--tag", reference)
    env = {**engine.client_environ(), **{name: value.reveal() for name, value in recipe.args.items()}}
    flags = build_flags(reference, recipe)
    argv += flags.argv
    env |= flags.env | own_builder
    masked = [*recipe.args.values(), *flags.masked]
    if engine.is_podman:
        builder = Builder.PODMAN
        argv += ["--tag", qualify(reference)]  # Podman files a short name under localhost/; kind does not
    else:
        uses_buildkit = has_buildx(engine)
        builder = Builder.BUILDKIT if uses_buildkit else Builder.LEGACY
        if flags.argv and not uses_buildkit:
            raise _needs_buildx(reference)
        env["DOCKER_BUILDKIT"] = "1" if uses_buildkit else "0"
        env["BUILDKIT_PROGRESS"] = "plain"
        # The containerd store keeps BuildKit's timestamped attestation, so each build would have a new id.
        env["BUILDX_NO_DEFAULT_ATTESTATIONS"] = "1"
        if recipe.args.keys() & {"DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CONFIG", "HOME"}:
            env["DOCKER_HOST"] = engine.endpoint  # a build argument must not select another engine
    argv += [word for name in recipe.args for word in ("--build-arg", name)]
    argv += ["--target", recipe.target] if recipe.target else []
    argv += ["--platform", image.platform] if image.platform else []
    argv += ["--no-cache"] if recipe.no_cache else []
    report = step_reporter(progress)
    with (
        build_input(reference, recipe, dockerfile, builder, cancel) as given,
        given.stdin.open("rb") as stdin,
    ):
        result = command.run(
            [*argv, *given.argv], env, None, lambda line: report(redact(line, masked)), cancel, stdin=stdin
        )
    if result.code is None:
        raise Interrupted("FG0720", f"the build of image {reference!r} was interrupted", signal_number=2)
    if result.code:
        raise _build_failed(reference, result, masked)
    if image_id := engine.image_id(reference):
        return image_id
    raise _build_failed(reference, result, masked, "the build succeeded, but the engine has no such image")


def containerfile(reference: str, recipe: BuildRecipe) -> Path:
    """Return the path of a build's Dockerfile: `build.file`, or else the one in the build context.

    In the context, Containerfile is preferred to Dockerfile. Raises OperationFailed FG0711 if it has neither.
    """
    if recipe.file is not None:
        return Path(recipe.file)
    for name in _FILE_NAMES:
        if (path := Path(recipe.context) / name).exists():
            return path
    raise OperationFailed(
        "FG0711",
        f"image {reference!r} cannot be built",
        why=f"there is no {' and no '.join(_FILE_NAMES)} in {recipe.context}",
        hint="correct spec.images[].build.context, or set build.file",
        changed=False,
    )


def has_buildx(engine: Engine) -> bool:
    """Whether BuildKit's plug-in is installed. Without it the legacy builder is used."""
    try:
        engine.call(lambda docker: docker.buildx.version())
    except EngineError:
        return False
    return True


def step_reporter(progress: Progress) -> Callable[[str], None]:
    """Return a line handler that reports each build step once: `step 2/5: RUN make`."""
    reported: set[str] = set()

    def on_line(line: str) -> None:
        if match := _STEP.match(line):
            text = f"step {match[1] or match[2]}: {match[3]}"[:_STEP_WIDTH].rstrip()
            if text not in reported:
                reported.add(text)
                progress(text)

    return on_line


def _build_failed(
    reference: str, result: CommandResult, masked: Sequence[Secret], why: str = ""
) -> OperationFailed:
    lines = [redact(line, masked) for line in result.lines[-_ERROR_LINES:]]
    errors = [line for line in lines if line.lower().startswith("error")]
    return OperationFailed(
        "FG0711",
        f"image {reference!r} cannot be built",
        why=why or (errors or lines or [f"the build exited with code {result.code}"])[-1],
        hint="see the build output; any previous image is unchanged",
        changed=False,
        detail=(result.pasteable, *lines),
    )


def _needs_buildx(reference: str) -> ToolMissing:
    return ToolMissing(
        "FG0982",
        f"image {reference!r} needs Docker's buildx plugin",
        why="Docker's older builder has no additional contexts, secrets or SSH",
        hint="install the package docker-buildx or docker-buildx-plugin",
        changed=False,
    )


def _require_client(engine: Engine) -> None:
    if shutil.which(engine.runtime) is None:
        raise ToolMissing(
            "FG0717",
            f"the {engine.runtime} command is missing",
            why="Forge builds images with it",
            hint="install it, or choose another --runtime",
            changed=False,
        )
