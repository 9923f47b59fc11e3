"""Format the output of `status`: a table of clusters, workloads, load balancers, services and forwards.

Other resources get a row only if they have a problem.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from forge.plan.clusters.kind_config import published_ports
from forge.plan.details import Mark
from forge.plan.faults.node_faults import node_faults
from forge.plan.faults.records import Fault, FaultMode, FaultTarget, TargetType
from forge.plan.network.balanced_services import BalancedService
from forge.plan.readiness.states import Cause, State
from forge.plan.reports.status import NOT_CREATED, Health, LabStatus, ResourceStatus, WorkloadStatus
from forge.plan.resources import ClusterResource, Driver, ServiceResource
from forge.plan.values import Phase
from forge.render import details
from forge.render.status import note_lines, problems_of, table
from forge.render.style import Style
from praxis_frozen import Frozen

_ALWAYS_SHOWN = ("cluster", "service", "forward")
_HEADING = ("NAME", "STATUS", "READY", "RESTARTS", "AGE", "ADDRESS")
_UNITS = (("d", 86400), ("h", 3600), ("m", 60))


class _Row(Frozen):
    """A row of the `status` table.

    Any entry in `problems` makes `status` exit with an error, and is printed in full below the table.
    """

    name: str
    status: str
    ready: str = ""
    restarts: str = ""
    since: float | None = None
    addresses: Sequence[str] = ()
    problems: Sequence[str] = ()
    has_fault: bool = False


def overview_lines(status: LabStatus, now: float, style: Style, width: int | None) -> list[str]:
    """Return the lines of `status`: a headline, the table and notes.

    *now* is in Unix seconds, and *width* is None where nothing wraps, as in a pipe.
    """
    if not status.rows and not status.attached_to:
        return [_headline(status, [], style), "The lab is not up, and forge.yaml defines no resources."]
    rows = list(_rows(status))
    lines = [_headline(status, rows, style)]
    for part in (_table(rows, now, style, width), note_lines(status, _problems(rows), now, style)):
        if part:
            lines += ["", *part]
    return lines


def _problems(rows: Sequence[_Row]) -> list[str]:
    """Return the lines below the table. Resources that are not created yet are only counted."""
    absent = [row for row in rows if list(row.problems) == [NOT_CREATED]]
    is_counted = len(absent) > 1
    problems = []
    for row in rows:
        if not (is_counted and row in absent):
            problems += [f"{row.name.strip()}: {text}" for text in row.problems]
    if is_counted:
        problems.append(f"{len(absent)} resources are {NOT_CREATED}; `up` creates them")
    return problems


def _headline(status: LabStatus, rows: Sequence[_Row], style: Style) -> str:
    problems = sum(bool(row.problems) for row in rows) + len(status.overdue) + len(status.lapsed)
    problems += status.config_error is not None or bool(status.attached_to and not status.rows)
    states = {"not up": not status.is_up, "stopped": status.is_stopped, "suspended": status.is_suspended}
    parts = [style.paint(state, "yellow") for state, holds in states.items() if holds]
    if problems:
        parts.append(style.paint(_count(problems, "problem"), "red"))
    if status.faults:
        parts.append(style.paint(_count(len(status.faults), "fault"), "yellow"))
    summary = ", ".join(parts) or style.paint("no problems", "green")
    runtime = f"{status.runtime}, attached" if status.attached_to else status.runtime or "no runtime yet"
    return f"{style.paint(status.environment, 'bold')} ({runtime}): {summary}"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def _rows(status: LabStatus) -> Iterator[_Row]:
    faults = {fault.name: fault for fault in status.faults}
    clusters = [row.key.name for row in status.rows if row.key.traits.is_cluster]
    for row in status.rows:
        if row.key.cluster in clusters or (row.ok and row.key.kind not in _ALWAYS_SHOWN):
            continue
        yield _with_fault(_resource_row(row), faults.get(str(row.key)))
        # Everything in a missing cluster is missing too, so rows for its contents would add nothing.
        if row.key.traits.is_cluster and row.live is not None:
            yield from _node_rows(row.key.name, status.faults)
            contents = [inner for inner in status.rows if inner.key.cluster == row.key.name]
            yield from (replace(inner, name=f"  {inner.name}") for inner in _contents(contents, faults))
            yield from _balancer_rows([one for one in status.load_balancers if one.cluster == row.key.name])


def _balancer_rows(services: Sequence[BalancedService]) -> Iterator[_Row]:
    namesakes = Counter(service.name for service in services)
    for service in services:
        namespace = f"{service.namespace}/" if namesakes[service.name] > 1 else ""
        name = f"  {service.cluster}/{namespace}service/{service.name}"
        yield _Row(name, "load balancer" if service.addresses else "pending", addresses=service.endpoints)


def _node_rows(cluster: str, faults: Sequence[Fault]) -> Iterator[_Row]:
    """Yield a status row for each active fault on one of this cluster's nodes."""
    for fault in node_faults(faults):
        if fault.target.cluster == cluster:
            yield _with_fault(_Row(f"  {fault.name}", ""), fault)


def _contents(resources: Sequence[ResourceStatus], faults: dict[str, Fault]) -> Iterator[_Row]:
    """Yield the `status` rows below a cluster: its workloads, and its other resources with a problem.

    A step whose problem already shows in a workload's row gets no row.
    """
    workloads: dict[FaultTarget, WorkloadStatus] = {}
    for resource in resources:
        for one in resource.workloads:
            ref = one.ref
            workloads[FaultTarget(TargetType.WORKLOAD, ref.name, one.cluster, ref.kind, ref.namespace)] = one
    namesakes = Counter(replace(target, namespace=None) for target in workloads)
    for target, workload in workloads.items():
        short = replace(target, namespace=None)
        name = str(short if namesakes[short] == 1 else target)
        yield _workload_row(name, workload, faults.get(str(target)))
    for resource in resources:
        rest = _without_workloads(resource)
        if not rest.ok:
            yield _resource_row(rest)


def _without_workloads(step: ResourceStatus) -> ResourceStatus:
    failing = [one for one in step.workloads if one.verdict.cause is not Cause.NONE]
    if failing and step.health_detail == "; ".join(f"{one.ref}: {one.verdict.reason}" for one in failing):
        return replace(step, health=Health.NONE)
    return step


def _workload_row(name: str, workload: WorkloadStatus, fault: Fault | None) -> _Row:
    verdict = workload.verdict
    is_completed = workload.ref.is_job and verdict.state is State.READY and workload.ready >= workload.wanted
    # A `stop` or `kill` fault scales the workload to zero, so the row shows the replica count from before the
    # fault.
    wanted = workload.wanted or (fault.replicas if fault else 0)
    row = _Row(
        name,
        "completed" if is_completed else verdict.state.value,
        ready=f"{workload.ready}/{wanted}",
        restarts=str(workload.restarts),
        since=workload.created_at,
        problems=() if verdict.cause is Cause.NONE else (verdict.reason,),
    )
    return _with_fault(row, fault)


def _with_fault(row: _Row, fault: Fault | None) -> _Row:
    if fault is None:
        return row
    outcome = "killed" if fault.mode is FaultMode.KILL else fault.mode.outcome
    subject = "one pod " if fault.pod else ""
    return replace(row, status=f"{subject}{outcome} (fault)", has_fault=True)


def _resource_row(resource: ResourceStatus) -> _Row:
    row = _Row(resource.title, _state(resource), problems=problems_of(resource))
    live = resource.live
    if live is not None and resource.key.kind == "service":
        row = replace(row, restarts=str(live.restarts))
    if live is None or live.phase is not Phase.RUNNING:
        return row
    since = live.started_at or (resource.recorded.at if resource.recorded else None)
    return replace(row, since=since, addresses=_addresses(resource))


def _state(resource: ResourceStatus) -> str:
    live = resource.live
    if resource.unfinished:
        return resource.unfinished
    if live is None:
        return "not created" if resource.recorded is None else "missing"
    if live.phase is Phase.STOPPED and live.mark is Mark.UNREACHABLE and not resource.ok:
        return "not answering"
    if live.phase is Phase.FAILED and live.exit_code is not None:
        return f"failed: exited with {live.exit_code}"
    if resource.health is not Health.NONE and (resource.ok or resource.health is Health.UNHEALTHY):
        return resource.health.value
    if live.phase is Phase.PRESENT or resource.key.traits.in_sequence:
        return "out of date"
    if live.mark is Mark.PAUSED:
        return details.PAUSED
    return "restarting" if live.phase is Phase.STARTING else live.phase.value


def _addresses(resource: ResourceStatus) -> Sequence[str]:
    """Return the addresses at which this machine reaches a resource."""
    wanted = resource.desired.resource if resource.desired else None
    if resource.key.kind == "forward" and resource.live is not None and resource.live.address:
        return [resource.live.address]
    if isinstance(wanted, ClusterResource) and wanted.driver is Driver.KIND and not resource.drift:
        return [port.endpoint for port in published_ports(wanted.kind_config)]
    if resource.endpoints or not isinstance(wanted, ServiceResource):
        return resource.endpoints
    is_as_declared = (
        resource.desired and resource.live and resource.desired.fingerprint == resource.live.fingerprint
    )
    return [port.endpoint for port in wanted.ports] if is_as_declared else ()


def _table(rows: Sequence[_Row], now: float, style: Style, width: int | None) -> list[str]:
    """Format the status table, without empty columns.

    In a narrow terminal, the least useful columns are dropped too.
    """
    if not rows:
        return []
    if width is not None:
        rows = list(_with_one_address_each(rows))
    columns = dict(zip(_HEADING, zip(*(_cells(row, now) for row in rows), strict=True), strict=True))
    columns = {name: cells for name, cells in columns.items() if any(cells)}

    def lines() -> tuple[str, ...]:
        return table([tuple(columns), *zip(*columns.values(), strict=True)], Style())

    has_restarts = not set(columns.get("RESTARTS", ())) <= {"", "0"}
    for name in ("AGE", "READY") if has_restarts else ("RESTARTS", "AGE", "READY"):
        if width is not None and max(map(len, lines())) > width:
            columns.pop(name, None)
    heading, *body = lines()
    painted = [style.paint(heading, "dim")]
    for row, line in zip(rows, body, strict=True):
        colours = ["red"] if row.problems else ["yellow"] if row.has_fault else []
        painted.append(style.paint(line, *colours))
    return painted


def _with_one_address_each(rows: Sequence[_Row]) -> Iterator[_Row]:
    """Yield the rows with one address each, putting further addresses on rows of their own.

    This is not used for a pipe, where a row stays one line for `grep`.
    """
    for row in rows:
        yield replace(row, addresses=row.addresses[:1])
        for address in row.addresses[1:]:
            yield _Row("", "", addresses=[address])


def _cells(row: _Row, now: float) -> tuple[str, ...]:
    age = _age(now - row.since) if row.since else ""
    return row.name, row.status, row.ready, row.restarts, age, ", ".join(row.addresses)


def _age(seconds: float) -> str:
    for unit, length in _UNITS:
        if seconds >= length:
            return f"{seconds // length:.0f}{unit}"
    return f"{int(max(seconds, 0))}s"
