"""Stop pytest and `praxis-forge test` before they judge code or a schema from before an edit."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from forge.app.lab import LocatedLab
from forge.app.live_services import observe_services
from forge.app.restarts.edited_code import find_edited_code
from forge.app.restarts.migrations import edited_migrations
from forge.fault_run.stale_lab import edited_code_error, edited_migrations_error
from forge.notes import WarningNote
from forge.plan.values import Phase
from forge.render.edited_code import edit_warning


def require_current_code(
    lab: LocatedLab,
    tests_began: float,
    *,
    ignores_edits: bool,
    scripts: Collection[Path] = (),
    only: Collection[str] | None = None,
) -> str:
    """Raise Unhealthy FG0945 if a service runs edited code, or a job's migrations have changed since it ran.

    Returns a warning for the run's summary about the edits that do not stop it, or "".

    Args:
        tests_began: The Unix time before the lab was brought up to date.
        scripts: The files of the test command.
        only: The services that the test uses, if not all of them.
    """
    observed = observe_services(lab, is_quick=True).live
    live = {name: one for name, one in observed.items() if only is None or name in only}
    edited = find_edited_code(lab, live, tests_began, scripts)
    if not ignores_edits:
        if edited.files:
            raise edited_code_error(edited.files, "test")
        migrations = {}
        for job in lab.load().environment.spec.services:
            run = live.get(job.name)
            is_due = job.auto_start or only is not None
            if (
                is_due
                and run
                and run.phase is Phase.COMPLETED
                and (files := edited_migrations(lab, job, run))
            ):
                migrations[job.name] = files
        if migrations:
            raise edited_migrations_error(migrations)
    doubts = edited.all_files()
    return WarningNote(edit_warning(doubts)) if doubts else ""
