"""Decide what it means that a service has exited with 0. No I/O.

The exit code alone says nothing: a migration ends with 0, and so does PostgreSQL after `docker stop`. So a
service is a job if forge.yaml says so (its `Lifetime`), or if it ended during the `up` that started it
(`left_as` in its record). If that `up` left it running, Forge cannot tell, and asks the user to set `job` in
forge.yaml.

Like `docker compose up -d`, a plain `up` repeats a one-off that nothing waits for, and only warns if that
fails. `status` and `up --wait` report the failure, unless `job: true` says that the first run was enough.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from forge.notes import WarningNote
from forge.plan.data_safety.losses import list_files
from forge.plan.details import Mark
from forge.plan.resources import ServiceResource
from forge.plan.values import Desired, Key, Observed, Phase, Recorded, RecordPhase, Verb
from forge.spec.lifetime import Lifetime

IF_ONCE = "if it must run only once, as `createdb` must, give it `job: true` in forge.yaml"
HOW_TO_REPEAT = "`praxis-forge service start JOB` repeats a job, but a seed may then delete or double rows"
IF_A_JOB = "if it is meant to end, give it `job: true` in forge.yaml"


def with_exit_judged(live: Observed, lifetime: Lifetime, record: Recorded | None) -> Observed:
    """Reinterpret a service's exit according to whether it is a server or a job.

    A server that exited with 0 becomes FAILED. A service that may be either gets the mark EXITED, or is
    STOPPED if Docker has restarted since. A one-off that had succeeded before, and has now failed, gets
    the mark REPEAT_FAILED.
    """
    if live.phase is Phase.FAILED and record is not None and record.is_repeat:
        return live if lifetime is Lifetime.SERVER else live.marked(Mark.REPEAT_FAILED)
    if live.phase is not Phase.COMPLETED:
        return live
    left_as = record.left_as if record is not None else None
    is_unproven_setup = lifetime is Lifetime.SERVER_OR_SETUP and left_as is not Phase.COMPLETED
    if lifetime is Lifetime.SERVER or is_unproven_setup:
        return replace(live, phase=Phase.FAILED)
    if lifetime is Lifetime.UNKNOWN and left_as is Phase.RUNNING:
        # Docker stops its containers when it shuts down, and many servers then exit with 0.
        return replace(live, phase=Phase.STOPPED) if live.has_engine_restarted else live.marked(Mark.EXITED)
    return live


def has_succeeded(live: Observed) -> bool:
    """Return True if a service exited with 0, or failed only when repeating a run that had succeeded."""
    return live.phase is Phase.COMPLETED or live.mark is Mark.REPEAT_FAILED


def starts_again(desired: Desired) -> bool:
    """Return True for a Compose service that `up` starts again even after it has exited with 0.

    `docker compose up` does the same. A service with `job: true` or `autoStart: false` is excluded.
    """
    is_of_compose = isinstance(desired.resource, ServiceResource) and desired.resource.compose_defaults
    return is_of_compose and desired.start and desired.lifetime is not Lifetime.JOB


def with_due_services(
    observed: Mapping[Key, Observed],
    desired: Mapping[Key, Desired],
    recorded: Mapping[Key, Recorded],
    named: Collection[Key],
    *,
    is_whole_up: bool,
) -> dict[Key, Observed]:
    """Return *observed*, with each completed service that must run again marked as failed.

    The planner starts failed services, so this makes it repeat them.

    Args:
        observed: The live state of the resources in this run.
        desired: The desired state of the same resources.
        recorded: Their records in the state.
        named: The resources on the command line. A named service always runs, and so does a Compose service
            that it needs, if that may be a server which exited with 0.
        is_whole_up: True for a plain `up`, which repeats Compose's one-offs. `up --watch`, tests,
            sweeps and restores do not.
    """
    marked = dict(observed)
    for key, live in observed.items():
        if not has_succeeded(live) or key not in desired:
            continue
        may_be_needed = live.mark is Mark.EXITED and (bool(named) or recorded[key].has_listened)
        if key in named or (starts_again(desired[key]) and (is_whole_up or may_be_needed)):
            marked[key] = replace(live, phase=Phase.FAILED).marked(Mark.NONE)
    return marked


def is_repeat(desired: Desired, live: Observed, record: Recorded, verb: Verb) -> bool:
    """Return True if this service is an unchanged Compose one-off that has already succeeded once.

    Args:
        live: The service's observed state, after `with_exit_judged`.
        verb: The action that the plan has for the service.
    """
    # The user added `job: true` after the service had been repeated. Its last run is still a repeat, so a
    # failure of that run must not turn into the failure of a first run.
    if record.is_repeat and verb is Verb.KEEP and desired.lifetime is Lifetime.JOB:
        return True
    if not starts_again(desired) or desired.lifetime is Lifetime.SERVER or record.has_listened:
        return False
    if verb not in (Verb.START, Verb.WAIT, Verb.KEEP):
        return False
    return record.is_repeat or live.phase is Phase.COMPLETED


def completed_services(observed: Mapping[Key, Observed], records: Mapping[Key, Recorded]) -> set[str]:
    """Return the names of the services that count as finished jobs: they succeeded and never listened.

    That includes a job whose finished container was pruned, and one that succeeded earlier and was run again.
    A service that the next `up` must resume is left out.
    """
    names = set()
    for key, record in records.items():
        if key.kind != "service" or record.has_listened or record.resume:
            continue
        if key in observed:
            has_completed = observed[key].phase is Phase.COMPLETED
        else:  # `docker container prune` removes finished containers
            has_completed = record.phase is RecordPhase.CREATED and record.left_as is not Phase.RUNNING
        if has_completed or record.is_repeat:
            names.add(key.name)
    return names


def command_to_run(jobs: Collection[str]) -> str:
    return f"`praxis-forge service start {' '.join(sorted(jobs))}`"


def left_out(
    desired: Desired, started: Collection[Key], *, is_whole_up: bool, changed_files: Sequence[str] = ()
) -> str:
    """Return the notice that `up` prints about a completed job that it did not run again, or "".

    Args:
        started: The services that the run has started.
        changed_files: The job's files that have changed since it ran.
    """
    if not desired.start:
        return ""
    if changed_files:
        return WarningNote(
            f"the job {desired.key.name} has completed before, and is not repeated, although its "
            f"files have changed: {list_files(changed_files)}; list those that it must run for under "
            f"`restartOnChange`. Otherwise, {HOW_TO_REPEAT}"
        )
    for dependency in desired.depends_on or ():
        if dependency in started:
            return WarningNote(
                f"{dependency} has started anew, but the job {desired.key.name} has not; {HOW_TO_REPEAT}"
            )
    if is_whole_up and isinstance(desired.resource, ServiceResource) and desired.resource.compose_defaults:
        return f"the job {desired.key.name} has completed before, and is not repeated; {HOW_TO_REPEAT}"
    return ""
