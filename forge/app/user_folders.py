"""Keep a lab's services away from folders that the user's running Compose project writes.

A database's lock file does not hold across containers, so a second server would corrupt the first one's data.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import UsageError
from forge.plan.folders import FolderWriter, is_in_state, overlap, writable_sources
from forge.plan.runtimes import traits_of
from forge.plan.values import Key, Verb
from forge.spec.services import Service
from forge.threads import IMPORT_LOCK

FOLDER_IN_USE: Final = "FG0843"
_STARTS_A_PROCESS = (Verb.CREATE, Verb.START, Verb.UPDATE, Verb.REPLACE)


def user_folders(service: Service, root: Path) -> dict[str, Path]:
    """Return the user's folders and files that a service can write, resolved, by their name in forge.yaml.

    A socket or a device holds no data. A path that does not exist yet will be created as a folder.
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


def folder_in_use(prepared: PreparedPlan, *, restarts_all: bool = False) -> UsageError | None:
    """Return the refusal of a plan that starts a service on a folder that the Compose project writes.

    Args:
        restarts_all: The services that the plan leaves alone will start again too.
    """
    if not prepared.desired_state.loaded.compose_projects:
        return None
    mounts = list(_mounts_to_start(prepared, restarts_all=restarts_all))
    writers = _writers(prepared) if mounts else []
    conflicts: dict[str, str] = {}
    projects = set()
    for service, source, path in mounts:
        for writer in writers:
            if overlap(str(path), writer.path):
                why = f"service {service} would write {path}, and the running container {writer.container} "
                why += "writes it too" if writer.path == str(path) else f"writes {writer.path}"
                conflicts.setdefault(source, why)
                projects.add(writer.project)
    if not conflicts:
        return None
    stop = " and ".join(f"`docker compose -p {project} stop`" for project in sorted(projects))
    return UsageError(
        FOLDER_IN_USE,
        f"your Compose project is using {', '.join(conflicts)}",
        why="\n".join(conflicts.values()),
        hint=f"run {stop} first; if two writers are safe there, as in source code, "
        "list the path under spec.sharedFolders in forge.yaml",
        changed=False,
    )


def _mounts_to_start(prepared: PreparedPlan, *, restarts_all: bool) -> Iterator[tuple[str, str, Path]]:
    """Yield the service, the source and its path for each writable mount that sharedFolders does not list."""
    spec = prepared.desired_state.spec.spec
    root = prepared.lab.root
    shared = {(root / source).resolve() for source in spec.shared_folders}
    starting = {a.change.key for a in prepared.plan.actions if a.change.verb in _STARTS_A_PROCESS}
    for service in spec.services:
        if (restarts_all and service.auto_start) or Key("service", service.name) in starting:
            for source, path in user_folders(service, root).items():
                if path not in shared:
                    yield service.name, source, path


def _writers(prepared: PreparedPlan) -> list[FolderWriter]:
    """Ask the lab's engine, and also Docker, where the project may run while the lab runs elsewhere."""
    with IMPORT_LOCK:
        from forge.host.engine import Engine
        from forge.host.engine.compose_writers import folder_writers

    runtime = prepared.plan.runtime
    engines = [Engine(runtime)] if traits_of(runtime).runs_images else []
    if runtime != "docker" and Engine("docker").is_reachable():
        engines.append(Engine("docker"))
    writers: list[FolderWriter] = []
    for engine in engines:
        writers += folder_writers(engine, prepared.desired_state.loaded.compose_projects)
    return writers
