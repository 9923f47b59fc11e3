"""Stop pytest and `praxis-forge test` before they judge code or a schema from before an edit."""

from collections.abc import Collection
from pathlib import Path

from forge.app.lab import LocatedLab
from forge.app.live_services import observe_services
from forge.app.restarts.edited_code import find_edited_code
from forge.app.restarts.migrations import edited_migrations
from forge.errors import Unhealthy
from forge.fault_run.stale_lab import edited_code_error, edited_migrations_error
from forge.notes import WarningNote
from forge.plan.values import Phase
from forge.render.edited_code import edit_warning
from forge.threads import IMPORT_LOCK


def require_current_code(
    lab: LocatedLab,
    tests_began: float,
    *,
    ignores_edits: bool,
    scripts: Collection[Path] = (),
    only: Collection[str] | None = None,
) -> str:
    """Raise Unhealthy FG0945 if a service or a pod runs old code, or a job ran before its migrations' edit.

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
        if only is None:
            _require_current_builds(lab)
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


def _require_current_builds(lab: LocatedLab) -> None:
    with IMPORT_LOCK:
        from forge.app.earlier_builds import outdated_pods

    why = []
    names: dict[tuple[str, str], list[str]] = {}
    for pod in outdated_pods(lab):
        why.append(f"pod {pod.namespace}/{pod.name} in {pod.cluster} runs an earlier build of {pod.image}")
        names.setdefault((pod.cluster, pod.namespace), []).append(pod.name)
    commands = [
        f"`praxis-forge cluster kubectl {cluster} -- delete pod -n {namespace} {' '.join(pods)}`"
        for (cluster, namespace), pods in names.items()
    ]
    if commands:
        raise Unhealthy(
            "FG0945",
            "the lab still runs an earlier build, so the test did not begin",
            why="\n".join(why),
            hint=f"run {' and '.join(commands)} and test again, "
            "or pass --ignore-edits to test the lab as it is",
        )
