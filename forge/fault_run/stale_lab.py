"""Refuse to sweep a running lab in which a service has failed or still runs outdated code. No I/O.

By default, a sweep restarts nothing on a lab that it did not make, because a start may reset data. A worker
that an earlier sweep crashed would then stay dead, and every row would say "unaffected". So the sweep stops,
and prints the command that brings the lab up to date.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import chain

from forge.errors import Unhealthy
from forge.fault_run.wording import first_few
from forge.plan.readiness.lifetimes import IF_A_JOB, command_to_run
from forge.plan.values import Observed, Phase, Recorded
from forge.render.edited_code import edit_lines, restart_command
from forge.spec.lifetime import Lifetime

_EXITED_WITH_0 = "exited with 0"


def failure_of(lifetime: Lifetime, record: Recorded, live: Observed | None) -> str:
    """Return how a service that no longer runs has failed, or "" if a sweep may go on without the service.

    Args:
        live: The service's observed state, or None if its container was removed.
    """
    if record.stopped or (live is not None and live.phase is Phase.STOPPED):
        return ""
    # A one-off such as `createdb` succeeds once, and fails each time that it is repeated. Its work is done,
    # so the lab is complete without it.
    if record.is_repeat and lifetime is not Lifetime.SERVER:
        return ""
    is_server = lifetime is Lifetime.SERVER or (lifetime is not Lifetime.JOB and record.has_listened)
    if live is None:
        return "was removed" if is_server else ""
    if live.phase is Phase.COMPLETED:
        return _EXITED_WITH_0 if is_server else ""
    return "has failed" if live.exit_code is None else f"exited with {live.exit_code}"


def failed_services_error(
    failures: Mapping[str, str], edits: Mapping[str, Sequence[str]], command: str = "sweep"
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
    if _EXITED_WITH_0 in failures.values():
        hint += f"; {IF_A_JOB}"
    what = f"part of the lab is down, so the {command} did not begin"
    return Unhealthy("FG0940", what, why="\n".join(why), hint=hint, changed=False)


def restarts_for_edits(
    edits: Mapping[str, Sequence[str]],
    killed: Collection[str],
    *,
    ignores_edits: bool,
    command: str = "sweep",
) -> set[str]:
    """Return the services with edited code that a command restarts before its first fault.

    Raises Unhealthy FG0945 if any other service has edited code, unless *ignores_edits* is set.

    Args:
        edits: The edited files by service. Jobs have none.
        killed: The services that the command will kill or restart anyway.
        ignores_edits: True for `--ignore-edits`, which restarts nothing.
    """
    if ignores_edits:
        return set()
    if stale := {name: files for name, files in edits.items() if name not in killed}:
        raise edited_code_error(stale, command)
    return set(edits)


def edited_code_error(edits: Mapping[str, Sequence[str]], command: str = "sweep") -> Unhealthy:
    """Return the error FG0945, which refuses a run because services still run code from before an edit."""
    service = min(edits)
    hint = (
        f"run {restart_command(edits)} and {command} again, "
        f"or pass --ignore-edits to {command} the lab as it is. "
        f"To have Forge restart {service} after an edit, list its sources in forge.yaml, as in "
        "`restartOnChange: [src]`. If it reloads itself, write `restartOnChange: []`. "
        "If a program generates one of these files, add it to .gitignore, "
        "and run `git rm --cached FILE` if it is tracked"
    )
    files = sorted(set(chain.from_iterable(edits.values())))
    what = f"the lab has not loaded your edits of {first_few(files)}, so the {command} did not begin"
    return Unhealthy("FG0945", what, why="\n".join(edit_lines(edits)), hint=hint)
