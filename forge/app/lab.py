"""Locate a lab's file and state, and open its runtime.

A valid forge.yaml is not required: `down`, `logs` and `stop` work from the state alone.
"""

import json
import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from forge.app.own_file import require_own_file
from forge.errors import ToolMissing, UsageError
from forge.host.files import LabFiles
from forge.plan.attachment import Attachment
from forge.plan.interfaces.host import Host
from forge.plan.values import Allocation, Key
from forge.spec.compose.choice import NO_FLAGS, ComposeChoice, as_arguments
from forge.spec.compose.project import ComposeRequest, Project
from forge.spec.files import FolderFiles
from forge.spec.suggestions import did_you_mean
from forge.state import attachments, location
from forge.state.lock import locked
from forge.state.model import State
from forge.state.overrides import OVERRIDES_FILE, DerivedName, Overrides, read_overrides
from forge.state.store import FILE as STATE_FILE
from forge.state.store import StateStore
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.host.engine.attached_host import AttachedHost
    from forge.spec.load import Loaded

FILE = "forge.yaml"
DIRECTORY = ".forge"
NAMED_LABS = "labs"
TESTED_LAB = "FORGE_TESTED_LAB"
"""The environment variable in which `praxis-forge test` passes its Compose flags to the test command.

Only `up` saves those flags, so Forge commands inside the test could not find them otherwise.
"""


class LabOptions(Frozen):
    """The global command-line flags, which select a lab and configure it.

    `config`, `state_dir`, `runtime` and `name` are None if their flag was not given.

    Attributes:
        inputs: The (name, value) pairs from `--set`. A value of None removes a remembered value.
        compose: The values of `--compose-file`, `--profile` and `--env-file`, with absolute paths.
    """

    config: Path | None = None
    state_dir: Path | None = None
    runtime: str | None = None
    lock_timeout_s: float = 300.0
    name: str | None = None
    inputs: tuple[tuple[str, str | None], ...] = field(default=(), repr=False)
    compose: ComposeRequest = NO_FLAGS


class LocatedLab(Frozen):
    """A handle to a lab on disk, through which commands load forge.yaml, read the state and take the lock.

    It holds the absolute paths of forge.yaml, which need not exist, and of the state directory.

    Attributes:
        on_read: Called with the path of each file besides forge.yaml, before `load` reads that file.
        is_for_teardown: True for `down`, which may read the state after the lab's folder has moved, and does
            not load the services that were started on demand.
        named: The services given on the command line. They are loaded even if their Compose profile is
            inactive.
        retagged: The images that this command gives a tag of the lab's own, besides the saved ones.
    """

    config: Path
    state_dir: Path
    options: LabOptions
    on_read: Callable[[Path], None] = field(default=lambda _: None, compare=False, repr=False)
    is_for_teardown: bool = False
    named: tuple[str, ...] = ()
    retagged: tuple[str, ...] = ()

    @property
    def root(self) -> Path:
        return self.config.parent

    @property
    def is_attached(self) -> bool:
        """Whether this is the user's own Compose project or kind cluster, which `attach` has recorded."""
        return attachments.exists(self.state_dir)

    @property
    def attachment(self) -> Attachment | None:
        """The record of the Compose project or kind cluster attached to this folder, read from disk.

        None for an ordinary lab.
        """
        return attachments.read(self.state_dir)

    def required_attachment(self) -> Attachment:
        """Return the record of an attachment. Raises UsageError FG0401 if `detach` has removed it."""
        return _required_attachment(self.state_dir)

    def reject_attachment(self, what: str) -> None:
        """Raise UsageError FG0971 if this is an attached Compose project or cluster rather than a lab.

        *what* describes the refused action, for the error message.
        """
        attachment = self.attachment
        if attachment is not None:
            raise attachment.rejection(what)

    @property
    def selecting_flags(self) -> tuple[str, ...]:
        """The flags that select this lab from any directory."""
        if self.is_attached:
            return ("--config", str(self.config))
        name = self.options.name
        state = () if self.state_dir == _state_dir(self.root, name) else ("--state-dir", str(self.state_dir))
        return ("--config", str(self.config), *state, *(("--name", name) if name else ()))

    def load(self) -> Loaded:
        """Load and validate forge.yaml, with this command's `--set`, `--name` and Compose flags.

        For an attachment, the result is built from its record instead. Raises ConfigErrors, or UsageError for
        an unknown input or for Compose flags in a lab without a Compose file.
        """
        attachment = self.attachment
        if attachment is not None:
            with IMPORT_LOCK:
                from forge.plan.attached_lab import loaded_spec

            return loaded_spec(attachment)
        with IMPORT_LOCK:
            from forge.spec.load import load

        overrides = self.overrides()
        files = FolderFiles(self.root, self.on_read)
        environ = {**os.environ, **overrides.inputs}

        def read_compose(request: ComposeRequest) -> Project:
            with IMPORT_LOCK:
                from forge.host.compose import read_project

            project = read_project(request, self.root, self.compose_environ(overrides), self.on_read)
            project.recorded_name = overrides.derived.name if overrides.derived else ""
            return project

        on_demand = () if self.is_for_teardown else (*overrides.on_demand, *self.named)
        loaded = load(
            self.config,
            environ=environ,
            files=files,
            name=overrides.name,
            read_compose=read_compose,
            choice=ComposeChoice(overrides.compose, on_demand),
            is_for_teardown=self.is_for_teardown,
            recorded_name=overrides.derived.name if overrides.derived else "",
            runs_under_name=overrides.name is not None and self._has_clusters_under(overrides.name),
        )
        if self.options.compose != NO_FLAGS and not loaded.compose_projects:
            what = f"{as_arguments(overrides.compose)[0]} needs a lab that includes a Compose file"
            hint = f"add `include: [compose.yaml]` to {self.config.name}"
            raise UsageError("FG0150", what, hint=hint, changed=False)
        declared = [entry.name for entry in loaded.environment.spec.inputs]
        declared += loaded.compose_variables
        for name, value in self.options.inputs:
            if value is not None and name not in declared:
                hint = did_you_mean(name, declared) if declared else f"declare it: inputs: [{{name: {name}}}]"
                raise UsageError("FG0134", f"--set {name}: not in spec.inputs", hint=hint, changed=False)
        return loaded.with_own_tags(overrides.retagged) if overrides.retagged else loaded

    def _has_clusters_under(self, prefix: str) -> bool:
        with IMPORT_LOCK:
            from forge.host.clusters.state_files import ClusterDirectory, cluster_names

        for name in cluster_names(self.state_dir):
            metadata = ClusterDirectory(self.state_dir, name).read_metadata()
            if metadata is not None and metadata.full_name == f"{prefix}-{name}":
                return True
        return False

    def compose_environ(self, overrides: Overrides) -> dict[str, str]:
        """Return the variables with which Compose reads the lab's files."""
        derived = overrides.derived
        # Compose would name the project after a renamed folder, and so mean other volumes than the lab's.
        is_renamed = derived is not None and derived.project and derived.folder != self.root.name
        project = {"COMPOSE_PROJECT_NAME": derived.project} if derived and is_renamed else {}
        return {**project, **os.environ, **overrides.inputs}

    def overrides(self) -> Overrides:
        """Return the saved `--set`, `--name` and Compose flags, updated with those of this command."""
        saved = read_overrides(self.state_dir)
        merged = {**saved.inputs, **dict(self.options.inputs)}
        inputs = {name: value for name, value in merged.items() if value is not None}
        compose = saved.compose
        # As with Compose, a command's own Compose flags are complete. They replace all of the saved ones.
        if self.options.compose != NO_FLAGS:
            given = self.options.compose
            compose = replace(
                given, files=self._relative(given.files), env_files=self._relative(given.env_files)
            )
        name = self.options.name or saved.name
        return Overrides(
            name=name,
            inputs=inputs,
            compose=compose,
            on_demand=saved.on_demand,
            derived=saved.derived,
            retagged=tuple(sorted({*saved.retagged, *self.retagged})),
        )

    def _relative(self, paths: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(os.path.relpath(path, self.root) for path in paths)

    def save_overrides(
        self,
        *,
        with_compose: bool,
        on_demand: Iterable[str],
        loaded: Loaded,
        volume_names: dict[str, set[str]],
    ) -> None:
        """Save this command's `--set`, `--name` and Compose flags in the state directory, for later commands.

        The services started on demand and the Compose names of the project and its volumes are saved with
        them. The Compose flags are saved only if *with_compose* is set. The caller holds the lock.
        """
        saved = read_overrides(self.state_dir)
        overrides = self.overrides()
        overrides.on_demand = tuple(sorted({*saved.on_demand, *on_demand}))
        overrides.volume_names = saved.volume_names | volume_names
        is_chosen = overrides.compose != NO_FLAGS
        project = loaded.compose_name
        is_derived = not overrides.name and loaded.source.is_from_compose(("metadata", "name"))
        if is_derived and not (saved.derived and saved.derived.project):
            only_project = "" if is_chosen or len(loaded.compose_projects) > 1 else project
            overrides.derived = DerivedName(
                name=loaded.environment.metadata.name, project=only_project, folder=self.root.name
            )
        if not saved.project or (saved.is_project_chosen and not is_chosen):
            overrides.project = project
            overrides.is_project_chosen = is_chosen
        else:
            overrides.project = saved.project
            overrides.is_project_chosen = saved.is_project_chosen
        if not with_compose:
            overrides.compose = saved.compose
        if overrides != saved:
            data = overrides.model_dump_json(exclude_defaults=True).encode()
            LabFiles(self.root, self.state_dir).write(f"{DIRECTORY}/{OVERRIDES_FILE}", data, 0o600)

    @property
    def store(self) -> StateStore:
        return StateStore(self.state_dir, self._recover, self._accept)

    def _accept(self, state: State) -> State:
        """Validate a state that was just read from disk, and return it adjusted for this command.

        A state from a moved or copied folder, or from another lab file, is refused with UsageError. For an
        attachment, the resources are filled in from its record instead.
        """
        attachment = self.attachment
        if attachment is not None:
            return _with_attached_resources(state, attachment, self.state_dir)
        location.require_home(state, self.state_dir, for_down=self.is_for_teardown)
        if state.resources:
            self._require_own_file(state)
        return location.seen_from(state, self.root)

    def _recover(self, state_dir: Path) -> State | None:
        state = location.recover_state(state_dir)
        if state is not None:
            self._require_own_file(state)
        return state

    def _require_own_file(self, state: State) -> None:
        given = self.options.config
        # If the file names differ, `--config` has named a folder, and so has not chosen a particular file.
        if given is not None and given.name == self.config.name:
            require_own_file(self.config, state, self.state_dir)

    def state(self) -> State:
        """Read the state. Raises UsageError FG0401 if the lab is not up."""
        state = self.store.read()
        if state is None:
            raise UsageError(
                "FG0401",
                "the lab is not up",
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
        *,
        if_suspended: bool = False,
        if_attached: bool = False,
    ) -> Iterator[None]:
        """Hold the locks on the lab's state directory and name for the block, so no other command changes it.

        Raises UsageError FG0870 for a suspended lab and FG0971 for an attachment, unless *if_suspended* or
        *if_attached* allows that case.
        """
        if not if_attached:
            self.reject_attachment(f"run `{command.removeprefix('praxis-forge ')}`")
        if self.state_dir.parent == self.root / DIRECTORY / NAMED_LABS:
            # A named lab's state is inside the unnamed lab's state directory, so that directory is created
            # first, with private permissions.
            with suppress(OSError):
                (self.root / DIRECTORY).mkdir(mode=0o700)
        with locked(
            self.state_dir,
            environment,
            command,
            timeout_s=self.options.lock_timeout_s,
            on_wait=lambda holder: note(f"waiting for the lock, held by {holder}"),
            is_cancelled=is_cancelled,
        ):
            if not if_suspended and (state := self.store.read()) is not None:
                require_awake(state)
            yield


def _required_attachment(state_dir: Path) -> Attachment:
    attachment = attachments.read(state_dir)
    if attachment is None:
        raise UsageError("FG0401", "this folder is no longer attached", hint="run `praxis-forge attach`")
    return attachment


def _with_attached_resources(state: State, attachment: Attachment, state_dir: Path) -> State:
    """Return the state with the resources and addresses of the attached Compose project or cluster.

    They come from the attachment's record, because an attachment's state file does not store them.
    """
    with IMPORT_LOCK:
        from forge.plan.attached_lab import records

    resources = {record.key: record for record in records(attachment, {fault.key for fault in state.faults})}
    addresses = {one.name: one.address for one in attachment.containers if one.address}
    return replace(
        state, resources=resources, allocation=Allocation(addresses=addresses), home=str(state_dir)
    )


def require_awake(state: State) -> None:
    """Raise UsageError FG0870 if the lab is suspended, since its processes would not answer."""
    if state.suspension is not None:
        raise UsageError("FG0870", "the lab is suspended", hint="run `praxis-forge resume`", changed=False)


def require_running(state: State, cluster: str | None = None) -> None:
    """Raise UsageError FG0870 if the lab is suspended or stopped.

    If *cluster* is given and that cluster is running, a stopped lab is accepted.
    """
    require_awake(state)
    record = state.resources.get(Key("cluster", cluster or ""))
    if state.is_stopped and (record is None or record.stopped):
        raise UsageError("FG0870", "the lab is stopped", hint="run `praxis-forge start`", changed=False)


def find(options: LabOptions, cwd: Path | None = None) -> LocatedLab:
    """Return the lab that the flags select, or the nearest one in *cwd* or a parent.

    Directory symlinks are resolved so that fingerprints do not depend on how the lab was reached; a symlinked
    forge.yaml is not. Raises UsageError FG0419 if the working directory was deleted.
    """
    try:
        return _find(options, cwd)
    except FileNotFoundError as error:
        raise UsageError(
            "FG0419",
            "the current directory was deleted",
            hint="change to an existing directory",
            changed=False,
        ) from error


def _find(options: LabOptions, cwd: Path | None) -> LocatedLab:
    config = (options.config or _nearest_config(cwd or Path.cwd())).absolute()
    if config.is_dir():
        config /= FILE
    if options.config is None and options.compose.files and not _holds_a_lab(config.parent):
        project = Path(options.compose.files[0]).parent  # as for Compose, the first file's folder
        if _holds_a_lab(project):
            config = project / FILE
    config = config.parent.resolve() / config.name
    attached = attachments.state_dir_of(config.parent)
    if attachments.exists(attached):
        return LocatedLab(config, attached, options)
    state_dir = options.state_dir.resolve() if options.state_dir else _state_dir(config.parent, options.name)
    if options.compose == NO_FLAGS:
        options = replace(options, compose=_flags_of_test(state_dir))
    return LocatedLab(config, state_dir, options)


def _flags_of_test(state_dir: Path) -> ComposeRequest:
    try:
        files, profiles, env_files = json.loads(os.environ[TESTED_LAB])[str(state_dir)]
        return ComposeRequest(tuple(files), tuple(profiles), tuple(env_files))
    except KeyError, TypeError, ValueError:
        return NO_FLAGS


def _state_dir(root: Path, name: str | None) -> Path:
    return root / DIRECTORY / NAMED_LABS / name if name else root / DIRECTORY


def _holds_a_lab(folder: Path) -> bool:
    return (
        (folder / FILE).is_file()
        or (folder / DIRECTORY / STATE_FILE).is_file()
        or (folder / DIRECTORY / NAMED_LABS).is_dir()
        or attachments.exists(attachments.state_dir_of(folder))
    )


def _nearest_config(cwd: Path) -> Path:
    """Return the path of forge.yaml in the nearest folder, from *cwd* upwards, that holds a lab.

    A folder with only a lab's state or an attachment counts too, so that deleting forge.yaml never selects a
    parent folder's lab. If no folder holds a lab, the result is forge.yaml in *cwd*.
    """
    for folder in (cwd, *cwd.parents):
        if _holds_a_lab(folder):
            return folder / FILE
    return cwd / FILE


def open_host(runtime: str, state_dir: Path) -> Host:
    """Create the adapter that manages a lab's services on a runtime: Docker, Podman or embedded.

    If *state_dir* belongs to an attachment, the result is that of `open_attached_host`. Otherwise, raises
    ToolMissing FG0404 for an unknown runtime.
    """
    if attachments.exists(state_dir):
        return open_attached_host(runtime, state_dir)
    if runtime == "embedded":
        with IMPORT_LOCK:
            from forge.host.embedded.host import EmbeddedHost

        return EmbeddedHost(state_dir)
    if runtime in ("docker", "podman"):
        with IMPORT_LOCK:
            from forge.host.engine import Engine
            from forge.host.engine.host import ContainerHost

        return ContainerHost(state_dir, Engine(runtime))
    raise ToolMissing(
        "FG0404",
        f"runtime {runtime!r} is not supported",
        hint="use `docker`, `podman` or `embedded`",
        changed=False,
    )


def open_attached_host(runtime: str, state_dir: Path) -> AttachedHost:
    """Return the host adapter for an attached Compose project or cluster.

    Unlike a lab's adapter, it cannot create or remove containers.
    """
    with IMPORT_LOCK:
        from forge.host.engine import Engine
        from forge.host.engine.attached_host import AttachedHost

    return AttachedHost(state_dir, Engine(runtime), lambda: _required_attachment(state_dir))


type HostFactory = Callable[[str, Path], Host]


def now() -> float:
    """Return the time in Unix seconds, for passing to code that may not read the clock."""
    return time.time()
