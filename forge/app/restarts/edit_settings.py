"""Work out the settings for forge.yaml with which a user says once which edits matter.

They must be safe to paste. So a server gets all that it sees, and a job gets no line if that is in doubt.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from forge.app.restarts.applied_scripts import AppliedScripts
from forge.app.restarts.service_code import LabCode, is_migrator
from forge.host import git_files
from forge.plan.restarts.source_files import is_written_by_programs, series_folder
from forge.render.edited_code import EditSettings, Role
from forge.spec.init import USUALLY_UNREAD
from forge.spec.services import Service


def edit_settings(code: LabCode, applied: AppliedScripts) -> EditSettings:
    """Return the settings that forge.yaml lacks, for all services at once."""
    settings = EditSettings()
    if unread := [one for one in _unread(code) if one not in code.spec.ignore_edits]:
        settings.ignore_edits = [*code.spec.ignore_edits, *unread]
    replicas = code.lab.load().compose_replicas
    further = {name for first, names in replicas.items() for name in names if name != first}
    for service in code.spec.services:
        if code.is_declared(service) or service.name in further:
            continue
        seen = {
            *code.folders(service),
            *filter(os.path.isfile, code.single_files(service) - code.programs(service)),
        }
        if service.name in code.jobs:
            line = _job_line(code, applied, service) if service.auto_start else None
        elif code.is_store(service) and any(map(_is_rewritten, seen)):
            line = Role.REWRITING_STORE, []
        else:
            # A folder covers the named files in it, but no other file that git ignores.
            tops = {path for path in seen - code.named(service) if code.is_built(path)}
            tops |= {path for path in seen if seen.isdisjoint(path.parents)}
            role = Role.STORE if code.is_store(service) else Role.SERVER
            line = (role, sorted(_spelt(code, service, path) for path in tops)) if tops else None
        if line is not None:
            settings.services[service.name] = line
    paths = [path for _, paths in settings.services.values() for path in paths]
    depth = max((Path(path).parts.count("..") for path in paths), default=0)
    if depth > code.spec.root.count(".."):
        settings.root = "/".join([".."] * depth)
    return settings


def _unread(code: LabCode) -> Iterator[str]:
    """Yield the usual patterns of tests and the README, unless a server is known to use such a file."""
    used: set[Path] = set()
    for server in (one for one in code.spec.services if one.auto_start and one.name not in code.jobs):
        used.update(filter(os.path.exists, code.named(server)))
        if server.working_dir and not server.image:
            used.add((code.root / server.working_dir).resolve())
        for source, target in code.mounts(server).items():
            if not target.endswith(f"/{code.name(source)}"):  # unlike ./tests:/app/tests
                used.add(source)
    for pattern in USUALLY_UNREAD:
        found = list(code.root.glob(pattern.lstrip("/")))
        if found and not any(path.is_relative_to(one) for path in used for one in found):
            yield pattern


def _job_line(code: LabCode, applied: AppliedScripts, job: Service) -> tuple[Role, list[str]] | None:
    if is_migrator(job):
        folders = code.spec.migrations or {str(series_folder(name)) for name in applied.migrations(job)}
        return (Role.MIGRATOR, sorted(folders)) if folders else None
    servers = [one for one in code.spec.services if one.auto_start and one.name not in code.jobs]
    shared = {None, *map(code.context, servers), *(path for one in servers for path in code.mounts(one))}
    # Such a job makes something that a server uses, as from `./ui` into a volume of assets.
    if code.context(job) not in shared or any(mount.name and not mount.read_only for mount in job.volumes):
        return None
    return None if _may_build_for(servers, code, job) else (Role.JOB, [])


def _may_build_for(servers: Sequence[Service], code: LabCode, job: Service) -> bool:
    """Whether a job sees a git-ignored folder, such as `dist`, or an ignored file that a server runs."""
    named = {path for server in servers for path in code.named(server)}
    for top in filter(git_files.sees, code.folders(job)):
        for path in map(Path, git_files.ignored_paths(top)):
            is_by_product = any(map(is_written_by_programs, path.relative_to(top).parts))
            if path in named or (os.path.isdir(path) and not is_by_product and code.is_built(path)):  # noqa: PTH112
                return True
    return False


def _spelt(code: LabCode, service: Service, path: Path) -> str:
    """Return a path as `restartOnChange` takes it. A mount such as /etc/hosts stays absolute."""
    is_absolute = any(mount.source == str(path) for mount in service.volumes)
    return str(path) if is_absolute and not path.is_relative_to(code.root) else code.name(path)


def _is_rewritten(settings: Path) -> bool:
    with suppress(OSError):
        return settings.suffix == ".conf" and b"# Generated by CONFIG REWRITE" in settings.read_bytes()
    return False
