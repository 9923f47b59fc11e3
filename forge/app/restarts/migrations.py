"""Find the migrations that were edited after the job that mounts them had run."""

import os
from pathlib import Path, PurePosixPath

from forge.app.lab import LocatedLab
from forge.host.code_snapshots import digests_at_start, digests_of
from forge.host.plain_folders import project_files
from forge.host.source_folders import changed_at
from forge.plan.data_safety.folders import is_in_state
from forge.plan.restarts.source_files import is_migration
from forge.plan.values import Observed
from forge.spec.services import Service


def mounted_migrations(job: Service, root: Path) -> list[Path]:
    found = []
    for mount in job.volumes:
        if not mount.source or is_in_state(mount.source):
            continue
        source = (root / mount.source).resolve()
        # Either name may tell what a folder holds, as in `./migrations:/sql` and `./db:/migrations`.
        names = (source.name, PurePosixPath(mount.target).name)
        for file in project_files(source, obeys_gitignore=False):
            if any(is_migration(PurePosixPath(name, file.relative_to(source))) for name in names):
                found.append(file)
    return found


def edited_migrations(lab: LocatedLab, job: Service, run: Observed) -> list[str]:
    """Return the migrations added, changed or deleted since a job ran, relative to the lab's folder.

    Changes count from the job's end, because it may write migrations itself. Without a record of their
    content, the time alone decides.
    """
    if run.started_at is None:
        return []
    before = digests_at_start(lab.state_dir, job.name, run.started_at)
    files = {*mounted_migrations(job, lab.root), *map(Path, before)}
    newer = [file for file in files if changed_at(file) > (run.ended_at or run.started_at)]
    edited = [
        name for name, digest in digests_of(newer, lab.state().key).items() if digest != before.get(name)
    ]
    return sorted(os.path.relpath(name, lab.root.resolve()) for name in edited)
