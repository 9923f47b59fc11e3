"""Check that an attached Compose project or kind cluster is healthy before a test or sweep begins.

An ordinary lab is brought up at that point. Forge starts nothing in an attachment, so its error gives the
command that the user can run.
"""

import time
from collections.abc import Callable, Collection

from forge.app.lab import LocatedLab
from forge.app.status import status
from forge.app.systems import system_of
from forge.errors import Unhealthy
from forge.notes import WarningNote
from forge.plan.attachment import Attachment
from forge.plan.details import Mark
from forge.plan.readiness.crashes import repeats_after_success
from forge.plan.values import Phase
from forge.render.status import problems_of

_ENDED = (Phase.FAILED, Phase.STOPPED, Phase.BROKEN)
_POLL_S = 0.5
_STARTING_S = 60.0
"""How long to wait for a container or workload that is still starting."""


def require_working(lab: LocatedLab, note: Callable[[str], None], *, allows_periodic: bool = False) -> None:
    """Wait until the containers or workloads of an attached Compose project or kind cluster are ready.

    Raises Unhealthy FG0973 after a minute, or at once if one of them is paused or has ended, or if there are
    none. While any fault is active, those that are not ready are accepted, unless they have drifted.
    With *allows_periodic*, so are containers that exit with 0 and are restarted, as cron jobs are.
    """
    system_of(lab).require_selected()
    deadline = time.monotonic() + _STARTING_S
    has_noted = False
    while True:
        found = status(lab, lambda _: None)
        attachment = lab.required_attachment()
        if not found.rows:
            hint = f"start it with `{attachment.runtime} compose up -d --wait`"
            raise Unhealthy("FG0973", f"{attachment} has no containers", hint=hint, changed=False)
        # A fault that the user has injected beforehand may make other parts unhealthy.
        broken = [row for row in found.rows if row.drift or not (row.ok or found.faults)]
        if allows_periodic:
            broken = [row for row in broken if not (row.live and repeats_after_success(row.live))]
        if not broken:
            return
        paused = [row.key.name for row in broken if row.live and row.live.mark is Mark.PAUSED]
        ended = [row.key.name for row in broken if row.live and row.live.phase in _ENDED]
        if paused or ended or time.monotonic() > deadline:
            why = "\n".join(f"{row.key}: {'; '.join(problems_of(row))}" for row in broken)
            hint = _advice(attachment, paused, ended)
            raise Unhealthy("FG0973", f"{attachment} does not work", why=why, hint=hint, changed=False)
        if not has_noted:
            names = ", ".join(str(row.key) for row in broken)
            note(WarningNote(f"waiting up to {_STARTING_S:g} s until this is healthy: {names}"))
            has_noted = True
        time.sleep(_POLL_S)


def reject_running_jobs(attachment: Attachment, running: Collection[str]) -> None:
    """Raise Unhealthy FG0973 if a container that Forge took for a finished job is running.

    Forge presumes that a container is a job if it had exited with 0 when first seen. It may instead be a
    server that was stopped when the user attached. A sweep would then inject no fault into that server, and
    would accept its exit with 0 during another fault.
    """
    names = ", ".join(name for name in attachment.presumed_jobs if name in running)
    if names:
        raise Unhealthy(
            "FG0973",
            f"cannot tell whether these are jobs or servers: {names}",
            why="they had exited with 0 when Forge first saw them, and now they keep running",
            hint="wait until a job ends; for a server, run `praxis-forge detach` and `praxis-forge attach`",
            changed=False,
        )


def _advice(attachment: Attachment, paused: Collection[str], ended: Collection[str]) -> str:
    if attachment.is_cluster or not (paused or ended):
        return "see what is wrong with `praxis-forge status` and `praxis-forge logs`"
    if paused:
        return f"run {attachment.compose_command('unpause', paused)}"
    return (
        f"run {attachment.compose_command('start', ended)}. "
        f"To test without a service, remove its container with {attachment.compose_command('rm SERVICE')}. "
        "If a container has exited with 0 because its work is done, detach and attach again"
    )
