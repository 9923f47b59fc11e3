"""The `attach` and `detach` commands."""

import os
import shlex
import shutil
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from forge.app.attach.lookup import engine_of, looked_up, refresh
from forge.app.lab import DIRECTORY, FILE, NAMED_LABS, LocatedLab
from forge.app.systems import system_of
from forge.errors import UsageError
from forge.host.engine import Engine, compose_containers
from forge.host.engine.compose_containers import FoundProject
from forge.plan.attachment import PROJECT_VARIABLE, Attachment
from forge.state import attachments, lock
from forge.state.model import State
from forge.state.store import StateStore
from forge.threads import IMPORT_LOCK

_FOR_A_SERVICE = "To attach a terminal, use `docker attach`; a service's container is called LAB-SERVICE."
"""Advice for users who expect Compose's own `attach`, which connects a terminal to a service."""


def attach(
    nearest: LocatedLab, name: str | None, note: Callable[[str], None], *, is_cluster: bool
) -> LocatedLab:
    """Attach a folder to the user's running Compose project or kind cluster, and return it as a lab.

    The folder is the working directory, or that of `--config`. Attaching to the same system again only
    refreshes the record of its containers or workloads. Raises UsageError FG0970.

    Args:
        nearest: The lab that other commands would select here, which may be that of a parent folder.
        name: The Compose project or kind cluster. None selects the project that was started in the folder.
    """
    folder = nearest.root if nearest.options.config else Path.cwd().resolve()
    may_mean_a_service = name is not None and not is_cluster and nearest.config.exists()
    _reject_running_lab(folder, nearest, may_mean_a_service=may_mean_a_service)
    lab = LocatedLab(folder / FILE, attachments.state_dir_of(folder), nearest.options)
    # As with Compose's `-p`, a name on the command line wins over the variable.
    overruled = os.environ.get(PROJECT_VARIABLE, "") if name is not None and not is_cluster else ""
    earlier = lab.attachment
    if earlier is not None:
        if is_cluster != earlier.is_cluster or name not in (None, earlier.name):
            raise _rejection(f"this folder is attached to {earlier}", "run `praxis-forge detach` first")
        if name is None:
            system_of(lab).require_selected()
        elif earlier.overruled_project != overruled:
            attachments.write(lab.state_dir, replace(earlier, overruled_project=overruled))
        refresh(lab)
        return lab

    engine = _chosen_engine(lab.options.runtime, may_mean_a_service=may_mean_a_service)
    if is_cluster:
        chosen = _running_cluster(engine, name or "")
    else:
        projects = compose_containers.list_projects(engine)
        chosen = _chosen_project(projects, name, folder, may_mean_a_service=may_mean_a_service)
    with lab.locked(chosen, "praxis-forge attach", note, if_attached=True):
        new = Attachment(chosen, "", str(folder), engine.runtime, engine.endpoint, is_cluster)
        _record(lab, replace(new, overruled_project=overruled))
    return lab


def _record(lab: LocatedLab, new: Attachment) -> None:
    """Save a new attachment: first the lab's state, and then the file that marks the folder as attached.

    Raises UsageError FG0970 if another folder is attached to the same system, or if the cluster's API server
    does not answer. The caller holds the lock.
    """
    for other in attachments.of_other_folders(lab.state_dir):
        # Two folders must not attach the same system. Each would remove the other's network rules, and would
        # mistake the other's faults for crashes.
        if (other.name, other.endpoint, other.is_cluster) == (new.name, new.endpoint, new.is_cluster):
            config = shlex.quote(str(Path(other.folder, FILE)))
            hint = f"work there, or run `praxis-forge detach --config {config}`"
            raise _rejection(f"{other} is attached in {other.folder}", hint)
    store = StateStore(lab.state_dir)
    # A state file already exists if the user has deleted a damaged attachment record. Its ID is kept.
    state = store.read()
    new = replace(new, id=state.owner.environment_id if state else os.urandom(8).hex())
    if state is None:
        store.write(State(new.owner, runtime=new.runtime))
    try:
        current = looked_up(lab, new)
        if current.is_cluster and not (lab.state_dir / "clusters" / new.name / "about.json").exists():
            hint = f"try `kubectl --context kind-{new.name} get nodes`, and attach when that works"
            raise _rejection(f"the API server of {new} does not answer", hint)
        attachments.write(lab.state_dir, current)
    except BaseException:
        if state is None:
            _delete_files(lab.state_dir)
        raise


def detach(lab: LocatedLab, note: Callable[[str], None]) -> None:
    """Delete Forge's record of an attachment. Raises UsageError FG0970 if a fault is still active."""
    with lab.locked(lab.state().owner.environment, "praxis-forge detach", note, if_attached=True):
        if lab.state().faults:
            raise _rejection(
                "another command has injected a fault meanwhile", "run `praxis-forge detach` again"
            )
        (lab.state_dir / attachments.FILE).unlink()
        _delete_files(lab.state_dir)
    lock.remove_if_unused(lab.state_dir)


def is_cluster_deleted(attachment: Attachment) -> bool:
    """Whether an attached kind cluster has no node any more, so that its faults have gone with it."""
    with IMPORT_LOCK:
        from forge.host.clusters.kind import nodes

    return attachment.is_cluster and not nodes.find(engine_of(attachment), attachment.name)


def _delete_files(state_dir: Path) -> None:
    for path in state_dir.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        elif path.name != "lock":
            path.unlink()


def _reject_running_lab(folder: Path, nearest: LocatedLab, *, may_mean_a_service: bool) -> None:
    state_dirs = {folder / DIRECTORY, *(folder / DIRECTORY / NAMED_LABS).glob("*")}
    if nearest.root == folder and not nearest.is_attached:
        state_dirs.add(nearest.state_dir)
    for state_dir in sorted(state_dirs):
        state = StateStore(state_dir).read()
        if state is not None and state.resources:
            copy = f" --name {state_dir.name}" if state_dir.parent.name == NAMED_LABS else ""
            hint = f"a folder has a lab or an attachment, so first run `praxis-forge down{copy}`"
            what = f"the lab {state.owner.environment} is up in this folder"
            raise _rejection(what, hint, may_mean_a_service=may_mean_a_service)


def _chosen_engine(runtime: str | None, *, may_mean_a_service: bool) -> Engine:
    if runtime == "embedded":
        what = "attaching needs a container engine, and the runtime is embedded"
        raise _rejection(what, "pass --runtime docker or podman", may_mean_a_service=may_mean_a_service)
    if runtime in (None, "auto"):
        runtime = "podman" if shutil.which("podman") and not shutil.which("docker") else "docker"
    return Engine(str(runtime))


def _chosen_project(
    projects: Sequence[FoundProject], name: str | None, folder: Path, *, may_mean_a_service: bool
) -> str:
    """Return the name of the running Compose project to attach to. Raises UsageError FG0970.

    That is *name*, or else the only running project that was started from *folder*. In the second case,
    COMPOSE_PROJECT_NAME must not name another project.
    """
    running = [project for project in projects if project.is_running]
    if name is not None:
        matches = [project for project in running if project.name == name]
        what = f"no Compose project called {name!r} is running"
    else:
        matches = [one for one in running if folder in {Path(path).resolve() for path in one.folders}]
        count = (
            f"{len(matches)} running Compose projects were" if matches else "no running Compose project was"
        )
        what = f"{count} started from {folder}"
    # With this variable, the user's own `docker compose` means another project than the folder's usual one.
    selected = os.environ.get(PROJECT_VARIABLE, "") if name is None else ""
    if len(matches) == 1 and selected in ("", matches[0].name):
        return matches[0].name
    if len(matches) == 1:
        what = f"the project {matches[0].name} was started here, but COMPOSE_PROJECT_NAME is {selected!r}"
    hint = "start it with `docker compose up -d --wait`"
    if running:
        hint = "name one, as in `praxis-forge attach PROJECT`" + ("" if matches else f", or {hint}")
    found = [_project_line(project) for project in matches or projects]
    raise _rejection(what, hint, found, may_mean_a_service=may_mean_a_service)


def _project_line(project: FoundProject) -> str:
    state = "running" if project.is_running else "not running"
    return f"{project.name} ({state}), from {', '.join(sorted(project.folders)) or 'an unknown folder'}"


def _running_cluster(engine: Engine, name: str) -> str:
    with IMPORT_LOCK:
        from forge.host.clusters.kind import nodes

    clusters = nodes.find(engine)
    if name not in clusters:
        hint = "name one that `kind get clusters` lists"
        raise _rejection(f"this engine has no kind cluster called {name!r}", hint, sorted(clusters))
    owner = nodes.owner_of(clusters[name], nodes.owners(engine))
    if owner is not None:
        hint = "inject its faults in the lab's folder, which `praxis-forge ls` shows"
        raise _rejection(f"the kind cluster {name} belongs to the lab {owner.environment}", hint)
    stopped = [node.name for node in clusters[name] if not node.running]
    if stopped:
        hint = f"start it with `{engine.runtime} start {' '.join(stopped)}`"
        raise _rejection(f"the kind cluster {name} is not running", hint)
    return name


def _rejection(
    what: str, hint: str, found: Sequence[str] = (), *, may_mean_a_service: bool = False
) -> UsageError:
    if may_mean_a_service:
        hint += f". {_FOR_A_SERVICE}"
    return UsageError("FG0970", what, hint=hint, detail=tuple(found), changed=False)
