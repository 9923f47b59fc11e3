"""Read from a lab's status which of its services and workloads do not work. No I/O."""

from collections.abc import Collection, Iterator

from forge.plan.readiness import states as readiness
from forge.plan.readiness.crashes import ServiceRun, repeats_after_success
from forge.plan.reports.status import Health, LabStatus, ResourceStatus, WorkloadStatus
from forge.plan.values import Key, Observed, Phase
from praxis_frozen import Frozen


class Ailment(Frozen):
    """One reason why a lab does not work.

    Attributes:
        name: The service's name or the workload's target. It is empty for anything else, such as a cluster.
        exit_code: Set if the service is down.
        has_exited: The service is down, and nothing will restart it.
    """

    name: str
    text: str
    has_exited: bool = False
    exit_code: int | None = None


def has_exited(live: Observed) -> bool:
    """Whether a service has ended by itself, and does not wait for its restart policy."""
    return live.phase in (Phase.FAILED, Phase.COMPLETED) and ServiceRun(live).is_dead


def silent_services(status: LabStatus) -> set[Key]:
    """Return the services that publish a port on which they do not listen, as for a debugger."""
    return {row.key for row in status.rows if row.is_not_listening}


def ailments(
    status: LabStatus, asked_at: float, min_uptime_s: float, absent: Collection[str], silent: Collection[Key]
) -> Iterator[Ailment]:
    """Yield each resource that is down, unhealthy or has just restarted.

    Args:
        absent: The services that had exited before the first fault, and so are not missed.
        silent: The services that did not listen before the first fault either.
    """
    for row in status.rows:
        name = row.key.name if row.key.kind == "service" else ""
        is_as_before = row.key in silent and row.is_not_listening
        if row.health is Health.UNHEALTHY and not is_as_before:
            text = f"{row.key} is unhealthy: {row.health_detail}"
            for ailing in _unready_workloads(row) or [name]:
                yield Ailment(ailing, text)
        elif not name or row.live is None or name in absent:
            continue
        elif ServiceRun(row.live).is_dead:
            yield Ailment(name, f"{row.key} is not running", has_exited(row.live), row.live.exit_code)
        elif row.live.restarts:
            program = readiness.Program([readiness.service_state(row.live)])
            verdict = readiness.judge(program, asked_at, min_uptime_s)
            if verdict.cause is readiness.Cause.TOO_NEW:
                yield Ailment(name, f"{row.key}: {verdict.reason}")


def _unready_workloads(row: ResourceStatus) -> list[str]:
    return [target_of(one) for one in row.workloads if one.verdict.cause is not readiness.Cause.NONE]


def target_of(workload: WorkloadStatus) -> str:
    ref = workload.ref
    return f"{workload.cluster}/{ref.namespace}/{ref.kind.lower()}/{ref.name}"


def completed_services(status: LabStatus) -> set[str]:
    rows = [row for row in status.rows if row.key.kind == "service"]
    return {row.key.name for row in rows if row.live is not None and row.live.phase is Phase.COMPLETED}


def clean_exits(status: LabStatus) -> dict[str, float]:
    """Return the Unix time at which each service exited with 0, if nothing will restart it."""
    services = {row.key.name: row.live for row in status.rows if row.key.kind == "service" and row.live}
    return {
        name: live.ended_at or 0.0
        for name, live in services.items()
        if live.exit_code == 0 and has_exited(live)
    }


def periodic_services(status: LabStatus) -> set[str]:
    """Return the services whose last run ended with 0, and that their restart policy runs again."""
    rows = [row for row in status.rows if row.key.kind == "service"]
    return {row.key.name for row in rows if row.live is not None and repeats_after_success(row.live)}


def restart_counts(status: LabStatus) -> dict[str, int]:
    """Return how often the restart policy has started each service or workload again."""
    counts = {}
    for row in status.rows:
        if row.key.kind == "service" and row.live is not None:
            counts[row.key.name] = row.live.restarts
        for workload in row.workloads:
            counts[target_of(workload)] = workload.restarts
    return counts


class Restart(Frozen):
    """The last start of a container or process that its restart policy keeps alive.

    Attributes:
        at: When it last started, in Unix seconds.
        is_due: It has exited again, and waits for the policy's back-off.
        start_limit_s: If the engine calls it `starting`, for how long after its start that may last.
    """

    at: float
    is_due: bool
    start_limit_s: float = 0.0


def extended_deadline(restarts: Collection[Restart], began: float, now: float, recovery_s: float) -> float:
    """Return until when a wait from *began* must last, so that each restarted service gets *recovery_s*.

    After a few crashes during a fault, Docker's or the kubelet's back-off alone can outlast the recovery
    time. Such a service has not had its chance until it has started once without the fault.
    """
    deadlines = [began + recovery_s]
    for restart in restarts:
        if restart.at < began and restart.is_due:
            deadlines.append(now + recovery_s)
        elif not restart.is_due:
            deadlines.append(restart.at + recovery_s)
    return max(deadlines)
