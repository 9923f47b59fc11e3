"""Choose a lab's runtime: Docker, Podman or embedded. `auto` checks for a usable container engine."""

import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from forge.app.lab import LocatedLab
from forge.errors import ForgeError, OperationFailed, ToolMissing, UsageError
from forge.plan.interfaces.progress import Cancel
from forge.state.model import State
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.spec.model import EnvironmentSpec


def choose_runtime(
    lab: LocatedLab,
    spec: EnvironmentSpec | None,
    state: State | None,
    note: Callable[[str], None],
    pull: Cancel | None = None,
) -> str:
    """Choose the runtime from the flag, the file, the state or auto-detection, in that order.

    *spec* is None if the file is unreadable. *pull* is given by a command that starts the lab. Auto-detection
    then pulls missing kind node images, which setting *pull* cancels, and raises ToolMissing FG0301 if the
    lab's images need the engine that the user has chosen. Raises UsageError FG0403 if the lab is up on
    another runtime, and FG0128 if an engine cannot run it.
    """
    asked = lab.options.runtime or (spec.runtime.provider if spec is not None else "auto")
    current = state.runtime if state is not None and state.resources else ""
    runtime = current if asked == "auto" else asked
    if spec is not None and spec.imageless and runtime not in ("", "embedded"):
        other_way = "use --runtime embedded" if current != runtime else "run `praxis-forge down` first"
        raise UsageError(
            "FG0128",
            f"the {runtime} runtime cannot run {', '.join(spec.imageless)}",
            why="a service without an image is a process on this machine, which needs the embedded runtime",
            hint=f"give each service an image, or {other_way}",
            changed=False,
        )
    if asked == "auto":
        return current or _detect_runtime(spec, note, pull)
    if current and asked != current:
        raise UsageError(
            "FG0403",
            f"this lab is up on the {current} runtime, but {asked} was requested",
            hint=f"run `praxis-forge down` first, or keep {current}",
            changed=False,
        )
    return asked


def _detect_runtime(spec: EnvironmentSpec | None, note: Callable[[str], None], pull: Cancel | None) -> str:
    """Return `docker` if a usable engine can run the lab, and otherwise `embedded`, and report why.

    Embedded is chosen if a service has no image, the engine is unreachable or remote, kind is missing, or a
    node image cannot be pulled. If Forge itself runs in a container, a remote engine is still chosen for a
    lab with a service that cannot run embedded.
    """
    if spec is not None and spec.imageless:
        note(f"runtime: embedded (service {spec.imageless[0]} has no image)")
        return "embedded"
    with IMPORT_LOCK:
        from forge.host.engine import Engine
        from forge.host.engine.errors import UNREACHABLE

    engine = Engine()
    try:
        engine.describe()
    except ForgeError as error:
        if spec is not None and pull is not None and error.code == UNREACHABLE:
            _reject_to_skip_builds(spec, error)
        note("runtime: embedded (no container engine is reachable)")
        return "embedded"
    if engine.remote_host and engine.own_container:
        if spec is None or _has_processes(spec):
            note(
                "runtime: embedded (Forge is in a container, apart from the engine; --runtime docker uses it)"
            )
            return "embedded"
        note(f"Forge runs in a container, so published ports are at {engine.remote_host}, not 127.0.0.1")
    elif engine.remote_host:
        note(f"runtime: embedded (the engine at {engine.endpoint} is remote; --runtime docker uses it)")
        return "embedded"
    made = [c for c in spec.clusters if c.driver != "existing"] if spec is not None else []
    if made:
        with IMPORT_LOCK:
            from forge.host.clusters.kind.preflight import missing_node_images, pull_node_image

        try:
            for image in missing_node_images((c.node_image, c.kind_config) for c in made):
                if pull is None:
                    note(f"`up` will pull node image {image}, and use the embedded runtime if that fails")
                else:
                    pull_node_image(image, note, pull)
        except (ToolMissing, OperationFailed) as error:
            note(f"runtime: embedded (a container engine is reachable, but {error.what}: {error.why})")
            return "embedded"
    note("runtime: docker (a container engine is reachable)")
    return "docker"


def _reject_to_skip_builds(spec: EnvironmentSpec, unreachable: ForgeError) -> None:
    """Raise ToolMissing FG0301 if the lab builds an image, and the user has chosen the unreachable engine.

    The embedded runtime builds nothing, so a test would pass there with a broken Dockerfile.
    """
    with IMPORT_LOCK:
        from forge.host.engine.choice import chosen_by, docker_runs_podman

    built = [image.name for image in spec.images if image.build is not None]
    if not built or not (setting := chosen_by(os.environ)):
        return
    without_images = "to run the lab without its images, pass --runtime embedded"
    # The package podman-docker makes `docker` run Podman, and sets DOCKER_HOST in every shell.
    if docker_runs_podman():
        raise ToolMissing(
            unreachable.code,
            f"cannot build {', '.join(built)} with Docker, because the `docker` command here is Podman",
            hint=f"pass --runtime podman; {without_images}",
            changed=False,
        )
    raise ToolMissing(
        unreachable.code,
        f"cannot build {', '.join(built)}, because the engine that {setting} names does not answer",
        why=unreachable.why,
        hint=f"start that engine; {without_images}",
        changed=False,
    )


def _has_processes(spec: EnvironmentSpec) -> bool:
    """Whether every service has a command with which the embedded runtime can run it as a host process."""
    return all(spec.process_of(service) is not None for service in spec.services)
