"""Find the mounted files that have changed since a job ran, such as a new migration."""

from pathlib import Path

from forge.host.data_folders import holds_data
from forge.host.mount_writes import changed_files
from forge.plan.data_safety.folders import is_in_state, writable_sources
from forge.plan.restarts.editor_files import is_editor_file
from forge.plan.values import Observed
from forge.spec.model import Environment

_SAVED_LOGS = "lab-logs"


def changed_job_files(root: Path, spec: Environment, job: Observed) -> list[str]:
    """Return the names of the files mounted into a job that have changed since the job ended.

    Files that look like a service's data, editor files and saved logs are ignored.

    Args:
        root: The folder of forge.yaml.
    """
    services = spec.spec.services
    mounts = next((one.volumes for one in services if one.name == job.key.name), ())
    # Changes count from the job's end, because the job may itself have written to these files while it ran.
    ended_at = job.ended_at or job.started_at
    if not mounts or ended_at is None:
        return []
    written: dict[Path, str] = {}
    for service in services:
        targets = {mount.source: mount.target for mount in service.volumes}
        for source in writable_sources(service):
            written[(root / source).resolve()] = targets.get(source, "")
    names = []
    for mount in mounts:
        if not mount.source or is_in_state(mount.source):
            continue
        for file in changed_files((root / mount.source).resolve(), ended_at):
            is_saved_log = file.is_relative_to(root / _SAVED_LOGS)
            if not is_editor_file(file.name) and not is_saved_log and not _is_data(file, written):
                names.append(file.name)
    return names


def _is_data(file: Path, written: dict[Path, str]) -> bool:
    """Whether a file looks like a service's data. *written* maps writable folders to their mount paths."""
    return any(file.is_relative_to(path) and holds_data(file, target) for path, target in written.items())
