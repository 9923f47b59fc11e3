"""Format `status --wide` and `service list` as tables and JSON."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from forge.plan.details import Mark
from forge.plan.reports.status import Health, LabStatus, ResourceStatus
from forge.plan.values import Observed, Phase
from forge.render import details
from forge.render.faults import ending, fault_json
from forge.render.style import Style, seconds


def table(rows: Sequence[Sequence[str]], style: Style, *, indent: str = "") -> tuple[str, ...]:
    """Align rows into columns. The first row is the heading."""
    widths = [max(len(row[i]) for row in rows) for i in range(len(rows[0]))]
    lines = [
        indent + "  ".join(f"{cell:<{width}}" for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in rows
    ]
    return (style.paint(lines[0], "dim"), *lines[1:])


def live_json(live: Observed | None) -> dict[str, Any] | None:
    if live is None:
        return None
    return {
        "phase": live.phase.value,
        "id": live.id,
        "pid": live.pid,
        "address": live.address,
        "startedAt": live.started_at,
        "restarts": live.restarts,
        "exitCode": live.exit_code,
        "detail": details.detail_text(live.detail),
    }


def uptime(live: Observed | None, now: float) -> str:
    """Format how long a resource's process has run, or return `-` if its PID or start time is unknown."""
    if live is None or live.started_at is None or live.pid is None:
        return "-"
    return seconds(max(0.0, now - live.started_at))


_HEADING: tuple[str, ...] = (
    "RESOURCE",
    "DESIRED",
    "RECORDED",
    "LIVE",
    "HEALTH",
    "UP",
    "RESTARTS",
    "ADDRESS",
)
_DROP_ORDER = ("RECORDED", "DESIRED", "UP", "RESTARTS", "ADDRESS")


def status_lines(status: LabStatus, now: float, style: Style, width: int) -> tuple[str, ...]:
    """Format one row per resource, then its drift and faults. *now* is in Unix seconds."""
    head = f"{status.environment}  runtime {status.runtime or 'not chosen'}"
    if status.last_operation:
        head += f"  last: {status.last_operation}"
    if not status.rows:
        return (head, "The lab is not up, and forge.yaml defines no resources.")
    if not status.is_up:
        head += "  not up"
    if status.is_suspended:
        head += "  suspended"
    problems = []
    for row in status.rows:
        problems += [f"{row.key}: {text}" for text in problems_of(row)]
    return (head, *_status_tables(status.rows, now, style, width), *note_lines(status, problems, now, style))


def note_lines(status: LabStatus, problems: Sequence[str], now: float, style: Style) -> list[str]:
    """Format the lines below the `status` table: remarks, *problems*, faults and what is stopped.

    A lab that is up and healthy, with none of these but remarks, gets the line "The lab matches forge.yaml."
    """
    drift = [f"{style.paint('!', 'red')} {problem}" for problem in problems]
    drift += [
        f"{style.paint('~', 'yellow')} {row.key}: stopped on request; `up` starts it"
        for row in _manually_stopped(status)
        if row.key not in {fault.key for fault in status.faults}
        and not (status.is_stopped or status.is_suspended)
    ]
    restoring_command = (
        "`praxis-forge fault restore --all`" if status.attached_to else "`fault restore --all`"
    )
    drift += [
        f"{style.paint('!', 'red') if fault in status.overdue else style.paint('~', 'yellow')} {fault.name}: "
        + ", ".join(filter(None, (f"{fault.mode.outcome} by `fault {fault.mode}`", ending(fault, now))))
        + f"; {restoring_command} restores it"
        for fault in status.faults
    ]
    for row in status.rows:
        if row.ok and row.live is not None and row.live.mark is Mark.EXITED:
            drift.append(f"{style.paint('?', 'yellow')} {row.key}: {details.EXITED}")
    for name, why in status.lapsed:
        drift.append(f"{style.paint('!', 'red')} {name}: the fault has lost its effect, because {why}")
    if status.attached_to and not status.rows:
        drift.append(f"{style.paint('!', 'red')} {status.attached_to} has no containers")
    if status.is_stopped:
        drift.append(style.paint("The lab is stopped; `praxis-forge start` resumes it.", "yellow"))
    if status.is_suspended:
        drift.append(style.paint("The lab is suspended; `praxis-forge resume` lets it run again.", "yellow"))
    verdict = (
        style.paint("The lab matches forge.yaml.", "green")
        if status.is_up and status.ok and not drift and not status.attached_to
        else ""
    )
    remarks = []
    for row in status.rows:
        remarks += [f"{style.paint('?', 'yellow')} {row.key}: {text}" for text in row.remarks]
    if status.test_volumes:
        remarks.append(
            f"{style.paint('~', 'yellow')} tests made these volumes, and a plain `down` deletes them: "
            f"{', '.join(status.test_volumes)}; `praxis-forge up` returns to your kept data"
        )
    return [*remarks, *drift, *([verdict] if verdict else [])]


def _status_tables(rows: Sequence[ResourceStatus], now: float, style: Style, width: int) -> tuple[str, ...]:
    """Format the rows of `status --wide` as one table if that fits in *width* columns.

    Otherwise the resources inside clusters, whose names are long, get a table of their own, and each table
    drops optional columns as needed.
    """
    cells = [_HEADING, *(_cells(row, now) for row in rows)]
    if _fits(cells, width):
        return table(cells, style)
    lines: list[str] = []
    for group in ([r for r in rows if r.key.cluster], [r for r in rows if not r.key.cluster]):
        if group:
            lines += ["", *table(_drop_columns([_cells(row, now) for row in group], width), style)]
    return tuple(lines)


def _drop_columns(cells: Sequence[Sequence[str]], width: int) -> list[tuple[str, ...]]:
    """Return the rows of `status --wide` with their heading, dropping optional columns until they fit.

    Empty columns go first. The RESTARTS column stays if anything has restarted.
    """
    columns = {column[0]: column for column in zip(_HEADING, *cells, strict=True)}
    for name in sorted(_DROP_ORDER, key=lambda name: set(columns[name][1:]) != {"-"}):
        shows_restarts = name == "RESTARTS" and not set(columns[name][1:]) <= {"-", "0"}
        if not shows_restarts and not _fits(list(zip(*columns.values(), strict=True)), width):
            del columns[name]
    return list(zip(*columns.values(), strict=True))


def _fits(rows: Sequence[Sequence[str]], width: int) -> bool:
    return max(map(len, table(rows, Style()))) <= width


def _manually_stopped(status: LabStatus) -> list[ResourceStatus]:
    return [
        row
        for row in status.rows
        if row.ok
        and row.desired is not None
        and row.desired.start
        and row.recorded
        and row.recorded.stopped
        and row.live is not None
        and row.live.phase is Phase.STOPPED
    ]


def _cells(row: ResourceStatus, now: float) -> tuple[str, ...]:
    desired = "-" if row.desired is None else "yes" if row.desired.start else "manual"
    recorded = "-" if row.recorded is None else row.recorded.phase.value
    live = "-" if row.live is None else row.live.phase.value
    health = "-" if row.health is Health.NONE else row.health.value
    restarts = "-" if row.live is None or row.key.kind != "service" else str(row.live.restarts)
    address = (row.live.address or "-") if row.live is not None else "-"
    if row.endpoints:
        address = ", ".join(row.endpoints)
    return (row.title, desired, recorded, live, health, uptime(row.live, now), restarts, address)


def problems_of(row: ResourceStatus) -> tuple[str, ...]:
    unhealthy = (f"unhealthy: {row.health_detail}",) if row.health is Health.UNHEALTHY else ()
    return (*row.drift, *unhealthy)


def status_json(status: LabStatus) -> dict[str, Any]:
    lapses = {name: {"lapsed": why} for name, why in status.lapsed}
    return {
        "environment": status.environment,
        "runtime": status.runtime,
        "up": status.is_up,
        "stopped": status.is_stopped,
        "suspended": status.is_suspended,
        **({"attached": True} if status.attached_to else {}),
        **({"testVolumes": list(status.test_volumes)} if status.test_volumes else {}),
        "ok": status.ok,
        "configError": None if status.config_error is None else status.config_error.what,
        "lastOperation": status.last_operation or None,
        "faults": [fault_json(fault) | lapses.get(fault.name, {}) for fault in status.faults],
        "loadBalancers": list(map(asdict, status.load_balancers)),
        "resources": [
            {
                "kind": row.key.kind,
                "name": row.key.name,
                "desired": row.desired is not None,
                "recorded": None if row.recorded is None else row.recorded.phase.value,
                "live": live_json(row.live),
                "health": row.health.value,
                "healthDetail": row.health_detail,
                "drift": list(row.drift),
                "endpoints": list(row.endpoints),
                "remarks": list(row.remarks),
                "ok": row.ok,
            }
            for row in status.rows
        ],
    }


def services_lines(rows: Sequence[tuple[str, Observed | None]], now: float, style: Style) -> tuple[str, ...]:
    """Format `service list` from (name, live state) pairs; None marks a missing service."""
    if not rows:
        return ("No services.",)
    cells = [("NAME", "LIVE", "UP", "RESTARTS", "PID", "ADDRESS")]
    cells += [
        (
            name,
            "missing" if live is None else live.phase.value,
            uptime(live, now),
            "-" if live is None else str(live.restarts),
            "-" if live is None or live.pid is None else str(live.pid),
            "-" if live is None or live.address is None else live.address,
        )
        for name, live in rows
    ]
    return table(cells, style)


def services_json(rows: Sequence[tuple[str, Observed | None]]) -> dict[str, Any]:
    return {"services": [{"name": name, "live": live_json(live)} for name, live in rows]}
