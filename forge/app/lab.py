"""One environment as a command finds it: where its file and state are, and on which runtime it is.

Nothing here needs a valid forge.yaml: `down`, `logs` and `stop` work from the state alone.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

from forge.errors import ForgeError, OperationFailed, ToolMissing, UsageError
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel
from forge.spec.model import EnvironmentSpec
from forge.state.lock import locked
from forge.state.model import State
from forge.state.registry import lost
from forge.state.store import FILE as STATE_FILE
from forge.state.store import StateStore

FILE = "forge.yaml"
DIRECTORY = ".forge"


@dataclass(frozen=True, slots=True)
class Options:
    """The global flags. config, state_dir, runtime: None where the flag was not given."""

    config: Path | None = None
    state_dir: Path | None = None
    runtime: str | None = None
    lock_timeout_s: float = 300.0


@dataclass(frozen=True, slots=True)
class Lab:
    """config: absolute path of forge.yaml, which need not exist. state_dir: absolute path."""

    config: Path
    state_dir: Path
    options: Options

    @property
    def root(self) -> Path:
        return self.config.parent

    @property
    def store(self) -> StateStore:
        return StateStore(self.state_dir, lost)

    def state(self) -> State:
        """What is recorded. Raises UsageError FG0401 where nothing is up."""
        state = self.store.read()
        if state is None:
            raise UsageError(
                "FG0401",
                "nothing is up here",
                why=f"there is no state in {self.state_dir}",
                hint="run `praxis-forge up` first, or name the file with --config",
                changed=False,
            )
        return state

    @contextmanager
    def locked(
        self,
        environment: str,
        command: str,
        note: Callable[[str], None],
        is_cancelled: Callable[[], bool] = lambda: False,
    ) -> Iterator[None]:
        """Holds the environment's locks while something is changed."""
        with locked(
            self.state_dir,
            environment,
            command,
            timeout_s=self.options.lock_timeout_s,
            on_wait=lambda holder: note(f"waiting for the lock, held by {holder}"),
            is_cancelled=is_cancelled,
        ):
            yield


def find(options: Options, cwd: Path | None = None) -> Lab:
    """The lab that the flags name, or the nearest forge.yaml from cwd upwards.

    Folders are taken as they really are: the same lab, reached by a link and not by it, has the same
    paths in what it runs, and so nothing of it differs. A forge.yaml that is a link itself stays one.
    Raises UsageError FG0419 where there is no folder to start from.
    """
    try:
        return _find(options, cwd)
    except FileNotFoundError as error:
        raise UsageError(
            "FG0419", "the folder you are in was deleted", hint="change to one that is there", changed=False
        ) from error


def _find(options: Options, cwd: Path | None) -> Lab:
    config = (options.config or _nearest(cwd or Path.cwd())).absolute()
    if config.is_dir():
        config /= FILE
    config = config.parent.resolve() / config.name
    state_dir = options.state_dir.resolve() if options.state_dir else config.parent / DIRECTORY
    return Lab(config, state_dir, options)


def _nearest(cwd: Path) -> Path:
    """The file of the first folder from *cwd* upwards that has one, or has a lab's state: a lab whose file
    was deleted is still that lab, and none of another folder's."""
    for folder in (cwd, *cwd.parents):
        if (folder / FILE).is_file() or (folder / DIRECTORY / STATE_FILE).is_file():
            return folder / FILE
    return cwd / FILE


def choose_runtime(
    lab: Lab,
    spec: EnvironmentSpec | None,
    state: State | None,
    note: Callable[[str], None],
    pull: Cancel | None = None,
) -> str:
    """The runtime of a run: the flag's, else the file's, else where the lab already is, else what
    this machine has. spec: None where the file cannot be read. Raises UsageError FG0403 when that is
    not where the lab is up now. pull: allows `auto` to pull node images, and cancels that."""
    asked = lab.options.runtime or (spec.runtime.provider if spec is not None else "auto")
    current = state.runtime if state is not None and state.resources else ""
    if asked == "auto":
        return current or _detect(spec, note, pull)
    if current and asked != current:
        raise UsageError(
            "FG0403",
            f"this lab is up on the {current} runtime, and {asked} was asked for",
            hint=f"run `praxis-forge down` first, or keep {current}",
            changed=False,
        )
    return asked


def _detect(spec: EnvironmentSpec | None, note: Callable[[str], None], pull: Cancel | None) -> str:
    """Choose docker unless the engine, kind or a node image is unavailable, and report the reason."""
    from forge.host.engine import Engine

    engine = Engine()
    if not engine.is_reachable():
        note("runtime: embedded (no container engine answers on this machine)")
        return "embedded"
    if engine.remote_host:
        note(f"runtime: embedded (the engine at {engine.endpoint} is remote; --runtime docker uses it)")
        return "embedded"
    made = [c for c in spec.clusters if c.driver != "existing"] if spec is not None else []
    if made:
        from forge.host.clusters.kind.preflight import missing_node_images, pull_node_image

        try:
            for image in missing_node_images((c.node_image, c.kind_config) for c in made):
                if pull is None:
                    note(f"`up` will pull node image {image}, and use the embedded runtime if that fails")
                else:
                    pull_node_image(image, note, pull)
        except (ToolMissing, OperationFailed) as error:
            note(f"runtime: embedded (a container engine answers, but {error.what}: {error.why})")
            return "embedded"
    note("runtime: docker (a container engine answers)")
    return "docker"


def open_host(runtime: str, state_dir: Path) -> Host:
    """The host of a runtime. Raises ToolMissing FG0404 for one that this Forge does not know."""
    if runtime == "embedded":
        from forge.host.embedded.host import EmbeddedHost

        return EmbeddedHost(state_dir)
    if runtime in ("docker", "podman"):
        from forge.host.engine import Engine
        from forge.host.engine.host import ContainerHost

        return ContainerHost(state_dir, Engine(runtime))
    raise ToolMissing(
        "FG0404",
        f"runtime {runtime!r} is not supported",
        hint="use `docker`, `podman` or `embedded`",
        changed=False,
    )


HostOpener: TypeAlias = "Callable[[str, Path], Host]"


def now() -> float:
    """Unix seconds: the use cases read the clock here, and hand it down."""
    return time.time()


def first_error(errors: list[ForgeError]) -> ForgeError:
    """The error that stands for several: its exit code is the most telling one."""
    return max(errors, key=lambda e: (e.exit_code != 1, -errors.index(e)))
