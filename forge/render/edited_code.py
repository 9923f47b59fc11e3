"""Format the warnings and errors about files that were edited after a service had started."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, groupby

from forge.errors import Unhealthy
from forge.plan.data_safety.losses import list_files
from forge.plan.readiness.lifetimes import command_to_run

_FILES_SHOWN = 10
_KEEPS = "and the database keeps what ran then"
_BY_HAND = "A database in a folder of yours must be emptied by hand"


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


def edit_warning(files_by_service: Mapping[str, Sequence[str]]) -> str:
    """Return a warning that services may run old code, with the edited files and a restart command.

    It is for a test or sweep that ran although files were edited after the services started.
    """
    edits = "; ".join(edit_lines(files_by_service))
    return f"the lab may run old code: {edits}. To load the edits, run {restart_command(files_by_service)}"


def reset_warning(job: str, scripts: Sequence[str], gone: Collection[str], stores: Collection[str]) -> str:
    """Return the warning of `up` about migrations that no new run of their job can apply or undo."""
    edits = "; ".join(edit_lines({job: scripts}, "ran", gone))
    by_hand = f". {_BY_HAND}" if "" in stores else ""
    return f"{edits}, {_KEEPS}. To reset it, which deletes its data, run {_reset_command(stores)}{by_hand}"


def _reset_command(stores: Collection[str]) -> str:
    return f"`{' '.join(['praxis-forge down -v', *(() if '' in stores else sorted(stores))])}`"


@dataclass(slots=True)
class OldCode:
    """The edits that stop a test, by service.

    Attributes:
        scripts: The migrations and init scripts that only a reset can apply or undo.
        stores: The services that this reset must empty. "" stands for one that is unknown.
        volumes: The anonymous volumes that hide the files of a rebuilt image.
        gone: Those of the files that no longer exist.
        shared: What may hold the stores' data, and is also used by a lab that tests start.
        has_named_volumes: Whether each of the stores has one, which a plain `down` keeps.
    """

    servers: dict[str, list[str]] = field(default_factory=dict)
    jobs: dict[str, list[str]] = field(default_factory=dict)
    scripts: dict[str, list[str]] = field(default_factory=dict)
    stores: set[str] = field(default_factory=set)
    has_init_scripts: bool = False
    volumes: dict[str, list[str]] = field(default_factory=dict)
    gone: set[str] = field(default_factory=set)
    shared: set[str] = field(default_factory=set)
    has_named_volumes: bool = False

    def error(self, sources: Mapping[str, Sequence[str]]) -> Unhealthy:
        """Return the error FG0945. *sources* has the paths to suggest for each `restartOnChange`."""
        jobs = {name: files for name, files in self.jobs.items() if name not in self.scripts}
        why = [*edit_lines(self.servers, gone=self.gone), *edit_lines(jobs, "ran", self.gone)]
        why += [f"{line}, {_KEEPS}" for line in edit_lines(self.scripts, "ran", self.gone)]
        for name, targets in self.volumes.items():
            why.append(
                f"the new image of {name} has other files in {', '.join(targets)} than its anonymous volume"
            )
        parts = (self.servers, jobs, self.scripts, self.volumes)
        files = sorted(set(chain.from_iterable(chain.from_iterable(part.values() for part in parts))))
        verb = "loaded" if self.servers or self.volumes else "applied"
        what = f"the lab has not {verb} your edits of {list_files(files)}, so the test did not begin"
        return Unhealthy(
            "FG0945", what, why="\n".join(why), hint=self._hint(jobs), detail=self._lines_to_paste(sources)
        )

    def _hint(self, jobs: Collection[str]) -> str:
        commands = []
        notes = []
        if self.scripts:
            commands.append(_reset_command(self.stores))
            notes.append("That reset deletes the database's data")
            if self.shared:
                shared = " and ".join(sorted(self.shared))
                notes.append(f"Tests share {shared} with you, also after `down`, so copy what you must keep")
            elif self.has_named_volumes:
                notes.append("To keep it, run `praxis-forge down`: tests then get empty volumes")
            if "" in self.stores:
                notes.append(_BY_HAND)
            if not self.has_init_scripts and self.gone.isdisjoint(chain(*self.scripts.values())):
                notes.append(
                    f"If you have rolled the migration back, {command_to_run(self.scripts)} is enough"
                )
        # After a reset of the whole lab, the test starts everything anew.
        if self.volumes and "" not in self.stores:
            commands.append(f"`praxis-forge down {' '.join(sorted(self.volumes))}`")
            notes.append("`down SERVICE` deletes what the service has written to its anonymous volumes")
        if jobs and "" not in self.stores:
            commands.append(command_to_run(jobs))
        servers = self.servers.keys() - self.volumes.keys() - self.stores
        if servers and "" not in self.stores:
            commands.append(restart_command(servers))
        run = f"run {' and '.join(commands)} and test again, or pass --ignore-edits to test the lab as it is"
        return ". ".join([run, *notes])

    def _lines_to_paste(self, sources: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
        def entries(title: str, paths: Mapping[str, Sequence[str]]) -> list[str]:
            lines = [
                f"    - {{name: {name}, restartOnChange: {json.dumps(paths[name])}}}"
                for name in sorted(paths)
            ]
            return ["", title, *lines] if paths else []

        once = dict.fromkeys(self.jobs.keys() | self.scripts.keys(), ())
        return (
            *entries("To have tests restart a server after an edit, set this in spec.services:", sources),
            *entries("If it reloads itself, set this instead:", dict.fromkeys(sources, ())),
            *entries("If these edits need no new run, as for a seed, set this in spec.services:", once),
        )
