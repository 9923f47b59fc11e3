"""Refuse to sweep a running lab in which a service has failed. No I/O.

By default, a sweep restarts nothing on a lab that it did not make, because a start may reset data. A worker
that an earlier sweep crashed would then stay dead, and every row would say "unaffected". So the sweep stops,
and prints the command that brings the lab up to date.
"""

from collections.abc import Mapping, Sequence

from forge.errors import Unhealthy
from forge.plan.readiness.lifetimes import IF_A_JOB, command_to_run
from forge.plan.values import Observed, Phase, Recorded
from forge.render.edited_code import edit_lines, restart_command
from forge.spec.lifetime import Lifetime
from praxis_frozen import Frozen


class Failure(Frozen):
    """How a service that should run has ended."""

    exit_code: int | None = None
    is_removed: bool = False

    def __str__(self) -> str:
        if self.is_removed:
            return "was removed"
        return "has failed" if self.exit_code is None else f"exited with {self.exit_code}"


def failure_of(lifetime: Lifetime, record: Recorded, live: Observed | None) -> Failure | None:
    """Return how a service that no longer runs has failed, or None if a sweep may go on without the service.

    Args:
        live: The service's observed state, or None if its container was removed.
    """
    if record.stopped or (live is not None and live.phase is Phase.STOPPED):
        return None
    # A one-off such as `createdb` succeeds once, and fails each time that it is repeated. Its work is done,
    # so the lab is complete without it.
    if record.is_repeat and lifetime is not Lifetime.SERVER:
        return None
    is_server = lifetime is Lifetime.SERVER or (lifetime is not Lifetime.JOB and record.has_listened)
    if live is None:
        return Failure(is_removed=True) if is_server else None
    if live.phase is Phase.COMPLETED:
        return Failure(0) if is_server else None
    return Failure(live.exit_code)


def failed_services_error(
    failures: Mapping[str, Failure], edits: Mapping[str, Sequence[str]], command: str = "sweep"
) -> Unhealthy:
    """Return the error FG0940 for services that are down.

    It also lists edited code, so that the user can fix both at once and is not refused a second time.
    """
    why = [f"service/{name} {how}" for name, how in sorted(failures.items())]
    hint = f"run {command_to_run(failures)}"
    if edits:
        why += edit_lines(edits)
        hint += f" and {restart_command(edits)}"
    hint += (
        f", and then {command} again. To {command} without a service, "
        "stop it with `praxis-forge service stop NAME`"
    )
    if any(failure.exit_code == 0 for failure in failures.values()):
        hint += f"; {IF_A_JOB}"
    what = f"part of the lab is down, so the {command} did not begin"
    return Unhealthy("FG0940", what, why="\n".join(why), hint=hint, changed=False)
