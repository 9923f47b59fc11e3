"""Format the warnings and errors about files that were edited after a service had started."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from itertools import chain, groupby

from forge.errors import Unhealthy
from forge.plan.data_safety.losses import list_files
from forge.plan.readiness.lifetimes import HOW_TO_REPEAT

_FILES_SHOWN = 10
_OTHER_ANSWERS = (
    "restartOnChange: [PATH]  # its own files, or its migrations' folder: tests miss any other edit",
    "restartOnChange: []  # none: tests miss each edit of a file that its command does not name",
)
_ACCEPT = "`praxis-forge test --accept-migrations -- true`"


def edit_lines(
    files_by_service: Mapping[str, Sequence[str]], verb: str = "started", gone: Collection[str] = ()
) -> list[str]:
    """Return a phrase such as `app.py changed after web started` for each distinct set of edited files.

    The files that are *gone* get phrases of their own.
    """
    services_by_files: dict[tuple[str, ...], list[str]] = {}
    for service, edited in sorted(files_by_service.items()):
        for _, group in groupby(sorted(edited, key=gone.__contains__), gone.__contains__):
            services_by_files.setdefault(tuple(group), []).append(service)
    lines = []
    for files, services in services_by_files.items():
        shown = ", ".join(name if name.isprintable() else json.dumps(name) for name in files[:_FILES_SHOWN])
        if len(files) > _FILES_SHOWN:
            shown += f" and {len(files) - _FILES_SHOWN} more"
        change = f"{'is' if len(files) == 1 else 'are'} gone since" if files[0] in gone else "changed after"
        lines.append(f"{shown} {change} {', '.join(services)} {verb}")
    return lines


def restart_command(services: Collection[str]) -> str:
    return f"`praxis-forge service restart {' '.join(sorted(services))}`"


def edit_warning(files_by_service: Mapping[str, Sequence[str]], restart: str) -> str:
    """Return the warning of a test or sweep that ran although files were edited. *restart* is the command."""
    edits = "; ".join(edit_lines(files_by_service))
    return f"the lab may run old code: {edits}. To load the edits, run {restart}"


def schema_lines(scripts: Sequence[str], gone: Collection[str]) -> list[str]:
    lines = edit_lines({"the lab's": scripts}, "data was made", gone)
    return [f"{line}, and a database keeps what ran then" for line in lines]


class Role(Enum):
    """What a service is taken for, with the comment that its `restartOnChange` gets."""

    SERVER = "tests then restart it; write [] if it reloads itself"
    STORE = "tests then restart it; write [] if it rewrites these files"
    REWRITING_STORE = "it rewrites its own settings"
    JOB = "all: tests repeat it after each edit, so that must be safe"


@dataclass(slots=True)
class EditSettings:
    """Settings to suggest for forge.yaml. *services* has the paths for each `restartOnChange`."""

    root: str = ""
    ignore_edits: list[str] = field(default_factory=list)
    services: dict[str, tuple[Role, list[str]]] = field(default_factory=dict)

    def lines(self) -> list[str]:
        lines = [f"  root: {self.root}"] if self.root else []
        if self.ignore_edits:
            lines.append(f"  ignoreEdits: {json.dumps(self.ignore_edits)}  # files that no service reads")
        entries = []
        for name, (role, paths) in self.services.items():
            spelt = name if name[0].isalpha() and name not in ("true", "false", "null") else json.dumps(name)
            entry = [f"- name: {spelt}", f"  restartOnChange: {json.dumps(paths)}  # {role.value}"]
            if role is Role.JOB:
                question = f"Which edits need the job {name} to run again? Uncomment its name and one answer."
                entry = [f"# {line}" for line in (question, *entry, *(f"  {one}" for one in _OTHER_ANSWERS))]
            entries += [f"    {line}" for line in entry]
        if entries:  # `services:` alone would be null, which removes the included services
            has_server = any(role is not Role.JOB for role, _ in self.services.values())
            lines += ["  services:" if has_server else "  # services:", *entries]
        heading = ["", "To say once which edits matter, merge this into forge.yaml:", "", "spec:"]
        return [*heading, *lines] if lines else []


@dataclass(slots=True)
class OldCode:
    """The edits that stop a test, a sweep or a drill. The mappings are by service.

    Attributes:
        settings: The finished jobs whose settings have changed.
        unapplied: The new migrations, by a service that may apply them.
        scripts: The migrations and init scripts that only a reset can apply or undo.
        volumes: The anonymous volumes that hide the files of a rebuilt image.
        gone: Those of the files that no longer exist.
        stores, databases, deleted: The services and files that hold data, and what a whole `down -v` deletes.
    """

    servers: dict[str, list[str]] = field(default_factory=dict)
    jobs: dict[str, list[str]] = field(default_factory=dict)
    settings: set[str] = field(default_factory=set)
    unapplied: dict[str, list[str]] = field(default_factory=dict)
    scripts: list[str] = field(default_factory=list)
    volumes: dict[str, list[str]] = field(default_factory=dict)
    gone: set[str] = field(default_factory=set)
    stores: Sequence[str] = ()
    databases: Sequence[str] = ()
    deleted: Sequence[str] = ()

    def __bool__(self) -> bool:
        return any((self.servers, self.jobs, self.settings, self.unapplied, self.scripts, self.volumes))

    @property
    def _needs_reset(self) -> bool:
        """Whether an edited script has run. That is unknown while a service that may apply it has not."""
        return not set(self.scripts).issubset(chain(*self.unapplied.values()))

    def error(self, command: str, all_jobs: Collection[str], settings: EditSettings) -> Unhealthy:
        """Return the error FG0945. *command* is `test`, `sweep` or `drill`."""
        servers, jobs = dict(self.servers), dict(self.jobs)
        for name, files in self.unapplied.items():
            edits = jobs if name in all_jobs else servers
            edits[name] = sorted({*edits.get(name, ()), *files})
        why = schema_lines(self.scripts, self.gone)
        why += [*edit_lines(servers, gone=self.gone), *edit_lines(jobs, "ran", self.gone)]
        why += [f"the settings of {name} changed after it ran" for name in sorted(self.settings)]
        for name, targets in self.volumes.items():
            why.append(
                f"the new image of {name} has other files in {', '.join(targets)} than its anonymous volume"
            )
        names = sorted(set(chain(self.scripts, *servers.values(), *jobs.values(), *self.volumes.values())))
        names += [f"the settings of {name}" for name in sorted(self.settings)]
        verb = "loaded" if servers or self.volumes else "applied"
        what = f"the lab has not {verb} your edits of {list_files(names)}, so the {command} did not begin"
        hint = self._hint(command, servers.keys() - self.volumes.keys(), all_jobs)
        error = Unhealthy("FG0945", what, why="\n".join(why), hint=hint, detail=tuple(self._data_lines()))
        error.snippet = tuple(settings.lines())
        return error

    def _hint(self, command: str, servers: Collection[str], all_jobs: Collection[str]) -> str:
        runs = [f"`praxis-forge down {' '.join(sorted(self.volumes))}`"] if self.volumes else []
        runs += [restart_command(servers)] if servers else []
        steps = []
        # No command names a job, because it may be a seed that empties tables.
        if jobs := ", ".join(sorted(self.jobs.keys() | self.settings)):
            steps.append(f"list the files that {jobs} must run for under `restartOnChange`")
        if has_unapplied_job := not self.unapplied.keys().isdisjoint(all_jobs):
            steps.append(
                "list the migrations' folder under `restartOnChange` of the service that applies them"
            )
        steps += [f"run {' and '.join(runs)}"] if runs else []
        hint = " and ".join([*steps, f"{command} again"])
        flag = "with --accept-migrations" if command == "test" else f"after {_ACCEPT}"
        if self._needs_reset:
            hint = f"reset the database that has this schema, or roll it back by hand. Then {hint} {flag}"
        elif self.scripts:
            hint = f"if the file has run, reset its database or roll it back. In any case, {hint} {flag}"
        hint += f", or pass --ignore-edits to {command} the lab as it is"
        if self._needs_reset:
            hint += ". If the reset is done, or the file never ran, only --accept-migrations is needed"
        elif has_unapplied_job and not self.scripts:
            hint += f". If the migrations have run already, {command} {flag}"
        elif self.unapplied and not has_unapplied_job:
            hint += ". The service that applies migrations should list their folder under `restartOnChange`"
        if jobs or has_unapplied_job:
            hint += f". Otherwise, {HOW_TO_REPEAT}"
        if self.volumes:
            hint += ". `down SERVICE` deletes what the service has written to its anonymous volumes"
        if self.scripts or self.unapplied:
            hint += ". If a file is no migration, add it to spec.ignoreEdits, or set spec.migrations"
        elif self.servers or self.jobs:
            hint += ". If no service reads a file, add it to spec.ignoreEdits"
        return hint

    def _data_lines(self) -> list[str]:
        if not self._needs_reset:
            return []
        lines = [f"  service {name}, which `praxis-forge down -v {name}` empties" for name in self.stores]
        lines += [f"  {name}, which only you can delete" for name in self.databases]
        deleted = ", ".join(self.deleted) or "no volume"
        whole = f"A whole `praxis-forge down -v` removes all services, and deletes {deleted}."
        return ["", "These hold data:", *lines, whole] if lines else ["", whole]
