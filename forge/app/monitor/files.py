"""Cache a lab's parsed forge.yaml, state and activity log, and parse each again when it changes."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from forge.app.adapters import Adapters
from forge.app.lab import LocatedLab
from forge.app.masker import Masker
from forge.app.secrets import lab_secrets
from forge.errors import ForgeError
from forge.plan.images.registries import with_registry_services
from forge.plan.values import Owner
from forge.spec.load import Loaded
from forge.spec.model import EnvironmentSpec
from forge.state import attachments
from forge.state.activity import Activity, ActivityLog
from forge.state.model import State
from forge.state.overrides import OVERRIDES_FILE

_DOWN = State(Owner("", ""))


class WatchedFiles:
    """Caches a lab's forge.yaml, state and activity log, and parses each again when it changes.

    `stamp` changes whenever forge.yaml or the state does. While `config_error` is set, the lab's secrets are
    unknown. Not thread-safe.
    """

    def __init__(self, lab: LocatedLab, masker: Masker) -> None:
        self._lab = lab
        self._masker = masker
        self._attachment_file = lab.state_dir / attachments.FILE
        self._read: set[Path] = set()
        self._config_stamp: object = None
        self._state_stamp: object = None
        self._activity_stamp: object = None
        self._loaded: Loaded | ForgeError | None = None
        self.spec: EnvironmentSpec | None = None
        self.config_error: ForgeError | None = None
        self.state = _DOWN
        self.state_error: ForgeError | None = None
        self.activity: tuple[Activity, ...] = ()

    @property
    def stamp(self) -> object:
        return self._config_stamp, self._state_stamp

    @property
    def name(self) -> str:
        declared = self._loaded.environment.metadata.name if isinstance(self._loaded, Loaded) else ""
        return self.state.owner.environment or declared or self._lab.root.name

    def refresh(self) -> None:
        before, store, log = self.stamp, self._lab.store, ActivityLog(self._lab.state_dir)
        if (stamp := _stamp([store.path, store.log, self._attachment_file])) != self._state_stamp:
            self._state_stamp = stamp
            try:
                self.state, self.state_error = store.read() or _DOWN, None
            except ForgeError as error:
                self.state, self.state_error = _DOWN, error
        if (stamp := _stamp([log.path])) != self._activity_stamp:
            self._activity_stamp, self.activity = stamp, tuple(log.read())
        if _stamp(self._config_files()) != self._config_stamp:
            self._load()
        if self.stamp != before:
            self._learn_secrets()

    def _config_files(self) -> set[Path]:
        return {self._lab.config, self._lab.state_dir / OVERRIDES_FILE, self._attachment_file, *self._read}

    def _load(self) -> None:
        """Load forge.yaml, and cache the result or the error.

        The inode, change time and size of each file are noted before it is read, so that a later edit causes
        a reload.
        """
        self._read = set()
        stamps = _stamp(self._config_files())

        def on_read(path: Path) -> None:
            self._read.add(path)
            stamps.setdefault(path, _version(path))

        try:
            self._loaded = replace(self._lab, on_read=on_read).load()
        except ForgeError as error:
            self._loaded = error
        self._config_stamp = stamps

    def _learn_secrets(self) -> None:
        """Add the lab's secret values to the masker, and update `spec` and `config_error`.

        A run generates and captures secrets, so they are read again whenever the state changes.
        """
        loaded = self._loaded
        self.spec, self.config_error = None, loaded if isinstance(loaded, ForgeError) else None
        if isinstance(loaded, Loaded):
            self.spec = with_registry_services(loaded.environment, self.state.runtime or "embedded").spec
            adapters = Adapters(self._lab, self.state.runtime, self.state.owner)
            try:
                known = lab_secrets(self._lab, loaded, self.state, adapters)
                self._masker.missing_inputs = known.missing_inputs
                self._masker.learn(known)
            except ForgeError as error:
                self.config_error = error


def _stamp(paths: Iterable[Path]) -> dict[Path, object]:
    return {path: _version(path) for path in paths}


def _version(path: Path) -> object:
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_ino, found.st_ctime_ns, found.st_size
