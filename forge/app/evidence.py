"""`evidence mark` and `evidence diff`: detect service restarts between two points in time."""

import json
import re
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path

from forge import atomic
from forge.app import lab as labs
from forge.app.lab import LocatedLab, now
from forge.app.live_services import observe_services
from forge.errors import OperationFailed, UsageError
from forge.plan.values import Observed
from praxis_frozen import Frozen

_START_TOLERANCE_S = 1e-5
"""The largest difference, in seconds, at which two start times of a service count as the same.

Marks saved by 0.1.0 hold start times with nanosecond precision; Python has microseconds.
"""
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")


class ServiceSnapshot(Frozen):
    """The fields of a service that a restart changes. `started_at` is in Unix seconds."""

    id: str
    pid: int | None
    started_at: float | None
    restarts: int
    phase: str


class EvidenceMark(Frozen):
    """A saved snapshot of all services, by name, taken at `at` (Unix seconds)."""

    at: float
    services: Mapping[str, ServiceSnapshot]


class ServiceChange(Frozen):
    """One changed field of a service. An added or removed service has the field `present`."""

    service: str
    field: str
    before: object
    after: object


def mark(lab: LocatedLab, name: str, open_host: labs.HostFactory = labs.open_host) -> EvidenceMark:
    """Save a snapshot of the lab's services under *name*, and return it.

    The snapshot has each service's ID, PID, start time, restart count and phase. It replaces an earlier
    snapshot of the same name.
    """
    taken = _snapshot_services(lab, open_host)
    path = _path(lab, name)
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic.write(path, json.dumps(asdict(taken), indent=1).encode())
    except OSError as error:
        raise OperationFailed("FG0410", f"cannot save the mark {path}", why=str(error)) from error
    return taken


def diff(
    lab: LocatedLab, name: str, open_host: labs.HostFactory = labs.open_host
) -> tuple[EvidenceMark, tuple[ServiceChange, ...]]:
    """Return the snapshot that `evidence mark` saved under *name*, and how the services have changed since.

    Raises UsageError FG0411 if that snapshot is missing or unreadable.
    """
    before = _read(lab, name)
    return before, compare(before.services, _snapshot_services(lab, open_host).services)


def compare(
    before: Mapping[str, ServiceSnapshot], after: Mapping[str, ServiceSnapshot]
) -> tuple[ServiceChange, ...]:
    """Return each field that differs between two snapshots of a lab's services, ordered by service."""
    found: list[ServiceChange] = []
    for service in sorted(set(before) | set(after)):
        if service not in before or service not in after:
            there = service in before, service in after
            found.append(ServiceChange(service, "present", *there))
            continue
        old, new = asdict(before[service]), asdict(after[service])
        if abs((old["started_at"] or 0) - (new["started_at"] or 0)) < _START_TOLERANCE_S:
            del old["started_at"]
        found += [
            ServiceChange(service, field, old[field], new[field]) for field in old if old[field] != new[field]
        ]
    return tuple(found)


def _snapshot_services(lab: LocatedLab, open_host: labs.HostFactory) -> EvidenceMark:
    return EvidenceMark(
        now(), {name: _snapshot(instance) for name, instance in observe_services(lab, open_host).live.items()}
    )


def _snapshot(instance: Observed) -> ServiceSnapshot:
    started_at = instance.started_at
    # The start time is converted back to the engine's clock. Each command estimates the offset between the
    # clocks anew, so a time on this machine's clock would differ between `mark` and `diff`.
    if started_at is not None:
        started_at += instance.clock_lead_s
    return ServiceSnapshot(instance.id, instance.pid, started_at, instance.restarts, instance.phase.value)


def _path(lab: LocatedLab, name: str) -> Path:
    if not _NAME.fullmatch(name):
        raise UsageError(
            "FG0411", f"{name!r} is not a valid mark name", hint="use letters, digits, . _ -", changed=False
        )
    return lab.state_dir / "evidence" / f"{name}.json"


def _read(lab: LocatedLab, name: str) -> EvidenceMark:
    path = _path(lab, name)
    try:
        document = json.loads(path.read_text(encoding="utf-8"))
        services = {service: ServiceSnapshot(**fact) for service, fact in document["services"].items()}
        return EvidenceMark(float(document["at"]), services)
    except FileNotFoundError as error:
        raise UsageError(
            "FG0411",
            f"there is no mark called {name!r}",
            hint="save one first with: praxis-forge evidence mark",
            changed=False,
        ) from error
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UsageError(
            "FG0411", f"the mark {path} cannot be read", why=str(error), changed=False
        ) from error
