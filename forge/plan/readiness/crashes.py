"""Distinguish the services that crashed from those that Forge stopped or restarted."""

from collections.abc import Mapping

from forge.plan.details import Mark
from forge.plan.readiness.states import Program, judge, service_state
from forge.plan.values import Observed, Phase
from praxis_frozen import Frozen


class ServiceRun(Frozen):
    """A service's observed state at one moment, and whether a fault or a command explains an outage.

    Attributes:
        is_held: True if a fault or `service stop` keeps the service down.
        has_full_disk: True if a fault has filled the service's disk, so that an exit is expected.
    """

    live: Observed
    is_held: bool = False
    has_full_disk: bool = False

    @property
    def is_dead(self) -> bool:
        """Whether the service has crashed and is down.

        It is False if a command or a fault stopped the service, if a fault has filled its disk, or if it is a
        one-off job that succeeded earlier and only failed when repeated.
        """
        if self.is_held or self.has_full_disk or self.live.phase is Phase.STOPPED:
            return False
        if self.live.mark is Mark.REPEAT_FAILED:
            return False
        return judge(Program([service_state(self.live)])).is_down


def repeats_after_success(live: Observed) -> bool:
    """Whether a service's last run ended with 0 and its restart policy runs it again, as for a cron job."""
    is_restarted = live.phase is Phase.STARTING or (live.phase is Phase.RUNNING and live.restarts > 0)
    return is_restarted and live.exit_code == 0


def unexplained_exits(before: Mapping[str, ServiceRun], after: Mapping[str, ServiceRun]) -> list[str]:
    """Return the services that exited with 0 between two moments, and may or may not be jobs."""
    names = []
    for name, run in after.items():
        if run.live.mark is Mark.EXITED and name in before and before[name].live.mark is not Mark.EXITED:
            names.append(name)
    return names


def deaths(before: Mapping[str, ServiceRun], after: Mapping[str, ServiceRun]) -> dict[str, str]:
    """Return how each service crashed that was running at the first observation and has stayed down.

    The result maps a service's name to a phrase such as "exited with 1". A service that was started again in
    between is left out, so a command that starts or restarts services cannot be the cause.
    """
    found = {}
    for name, how in crashes(before, after).items():
        earlier, run = before[name], after[name]
        is_same_run = earlier.live.started_at == run.live.started_at
        if earlier.live.phase is Phase.RUNNING and run.is_dead and is_same_run:
            found[name] = how
    return found


def crashes(before: Mapping[str, ServiceRun], after: Mapping[str, ServiceRun]) -> dict[str, str]:
    """Return a phrase such as "exited with 1" for each service that crashed between two observations."""
    found = {}
    for name, run in after.items():
        earlier = before.get(name)
        if earlier is None or earlier.live.id != run.live.id:
            continue
        was_dead_already = earlier.is_dead and earlier.live.started_at == run.live.started_at
        # A service that was waiting for its restart at the first observation had crashed before it. That one
        # restart is not a new crash.
        restart_was_due = earlier.live.phase is Phase.STARTING
        had_full_disk = earlier.has_full_disk or run.has_full_disk
        if run.is_dead and not was_dead_already:
            code = run.live.exit_code
            found[name] = "stopped running" if code is None else f"exited with {code}"
        elif run.live.restarts > earlier.live.restarts + restart_was_due and not had_full_disk:
            found[name] = "exited and was restarted"
    return found
