"""Refuse to start a service whose host folder another running lab or Compose project also writes.

A database's lock file does not hold across containers, so a second server would corrupt the first one's data.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from forge.app.lab import LabOptions, LocatedLab
from forge.app.live_services import observe_services
from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import ForgeError, UsageError
from forge.host.data_folders import holds_data
from forge.notes import WarningNote
from forge.plan.data_safety.folders import FolderWriter, is_in_state, overlap, writable_sources
from forge.plan.values import Key, Verb
from forge.spec.services import Service
from forge.state import registry
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

FOLDER_IN_USE: Final = "FG0843"
_IF_SAFE = (
    "if two writers are safe there, as in source code, list the path under spec.sharedFolders in forge.yaml"
)
_STARTS_A_PROCESS = (Verb.CREATE, Verb.START, Verb.UPDATE, Verb.REPLACE)


class _Sharing(Frozen):
    """A host path that one of this lab's services would write, and another running program that writes it.

    *source* is the path as forge.yaml gives it.
    """

    service: str
    source: str
    path: Path
    writer: FolderWriter

    def __str__(self) -> str:
        what = "it too" if self.writer.path == str(self.path) else self.writer.path
        other = f"the running {self.writer.program} writes {what}"
        return f"service {self.service} would write {self.path}, and {other}"


def user_folders(service: Service, root: Path) -> dict[str, Path]:
    """Return the host folders and files that a service can write, keyed by the path as forge.yaml gives it.

    The values are resolved paths. Forge's state directory is left out, and so are sockets, character devices
    and named pipes, which hold no data. A path that does not exist yet is included, since it will be created
    as a folder.
    """
    found = {}
    for source in writable_sources(service):
        path = (root / source).resolve()
        if not is_in_state(source) and not _is_special(path):
            found[source] = path
    return found


def _is_special(path: Path) -> bool:
    try:
        return path.is_socket() or path.is_char_device() or path.is_fifo()
    except OSError:  # a folder above it is closed to this user
        return False


def folder_in_use(
    prepared: PreparedPlan, note: Callable[[str], None], *, restarts_all: bool = False
) -> UsageError | None:
    """Return the error FG0843 if a planned service would write a host path that another program is using.

    Any path shared with a running container of the user's Compose project is refused. A path shared with
    another running lab is refused only if it appears to hold data, and otherwise at most causes a warning.
    Return None if nothing is refused.

    Args:
        restarts_all: If True, also check the services that the plan leaves alone, because the caller will
            restart them.
    """
    mounts = list(_mounts_to_start(prepared, restarts_all=restarts_all))
    writers = _other_writers(prepared, [path for _, _, path in mounts]) if mounts else []
    shared = []
    for service, source, path in mounts:
        shared += [_Sharing(service, source, path, one) for one in writers if overlap(str(path), one.path)]

    with_compose = [one for one in shared if one.writer.project]
    if with_compose:
        commands = sorted({f"`docker compose -p {one.writer.project} stop`" for one in with_compose})
        return _rejection("your Compose project", with_compose, f"run {' and '.join(commands)} first")
    with_data = [one for one in shared if _is_data(one)]
    if with_data:
        advice = "stop that lab, or keep the data in a named volume, of which each copy gets its own"
        return _rejection(_labs(with_data), with_data, advice)
    mounted = [one for one in shared if one.writer.target]
    if mounted and not prepared.partial:
        sources = ", ".join(dict.fromkeys(one.source for one in mounted))
        note(WarningNote(f"{_labs(mounted)} can write {sources} too; {_IF_SAFE}"))
    return None


def _is_data(sharing: _Sharing) -> bool:
    """Whether a host path that two labs write appears to hold data, such as a database, rather than code."""
    writer = sharing.writer
    if Path(writer.path).is_relative_to(sharing.path):
        return writer.is_at_volume or holds_data(Path(writer.path), writer.target)
    return holds_data(sharing.path, "")


def _labs(shared: Sequence[_Sharing]) -> str:
    names = {one.writer.lab.environment for one in shared if one.writer.lab}
    return f"the running lab {', '.join(sorted(names))}"


def _rejection(who: str, shared: Sequence[_Sharing], advice: str) -> UsageError:
    by_source = {one.source: str(one) for one in shared}
    what = f"{who} is using {', '.join(by_source)}"
    why = "\n".join(by_source.values())
    # With `sharedFolders`, a test would change the other program's database.
    hint = advice if any(map(_is_data, shared)) else f"{advice}; {_IF_SAFE}"
    return UsageError(FOLDER_IN_USE, what, why=why, hint=hint, changed=False)


def _mounts_to_start(prepared: PreparedPlan, *, restarts_all: bool) -> Iterator[tuple[str, str, Path]]:
    """Yield (service, source, resolved path) for each writable host mount of a service about to start.

    Paths that `spec.sharedFolders` lists are left out.
    """
    spec = prepared.desired_state.spec.spec
    root = prepared.lab.root
    shared = {(root / source).resolve() for source in spec.shared_folders}
    starting = {a.change.key for a in prepared.plan.actions if a.change.verb in _STARTS_A_PROCESS}
    starting |= prepared.named - prepared.plan.desired.keys()  # `run` starts it after the plan
    for service in spec.services:
        if (restarts_all and service.auto_start) or Key("service", service.name) in starting:
            for source, path in user_folders(service, root).items():
                if path not in shared:
                    yield service.name, source, path


def _other_writers(prepared: PreparedPlan, paths: Sequence[Path]) -> list[FolderWriter]:
    """Find the running programs that write host folders: in this runtime, other labs and Compose projects."""
    owner = prepared.state.owner if prepared.state else None
    projects = prepared.desired_state.loaded.compose_projects
    writers = list(prepared.host.folder_writers(projects))
    engines = {"docker"} if projects else set()
    for entry in registry.entries():
        if entry.state_dir == str(prepared.lab.state_dir):
            continue
        if entry.runtime == "embedded":
            # The other lab's folder may be gone, or its forge.yaml may not load. That must not block this
            # lab.
            with suppress(ForgeError):
                other = LocatedLab(Path(entry.config), Path(entry.state_dir), LabOptions())
                writers += _embedded_writers(other, paths)
        elif overlap(str(Path(entry.config).parent), str(prepared.lab.root)):
            engines.add(entry.runtime)
    for runtime in engines - {prepared.plan.runtime}:
        with IMPORT_LOCK:
            from forge.host.engine import Engine

        if Engine(runtime).is_reachable():
            writers += prepared.factories.host(runtime).folder_writers(projects)
    return [writer for writer in writers if writer.project or writer.lab != owner]


def _embedded_writers(other: LocatedLab, paths: Sequence[Path]) -> list[FolderWriter]:
    """Return another embedded lab's running services that write one of these paths."""
    declared = []
    for service in other.load().environment.spec.services:
        targets = {(other.root / one.source).resolve(): one.target for one in service.volumes if one.source}
        for path in user_folders(service, other.root).values():
            if any(overlap(str(path), str(own)) for own in paths):
                declared.append(FolderWriter(f"service {service.name}", str(path), targets.get(path, "")))
    if not declared:
        return []
    found = observe_services(other, is_quick=True)
    running = {f"service {name}" for name, live in found.live.items() if live.is_active}
    return [replace(writer, lab=found.state.owner) for writer in declared if writer.program in running]
