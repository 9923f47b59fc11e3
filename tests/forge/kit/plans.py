"""Small builders of plan values, with defaults."""

from forge.plan.fingerprint import fingerprint
from forge.plan.reports.text import need_text
from forge.plan.resources import HealthCheck, NetworkResource, ProbeType, ServiceResource
from forge.plan.values import (
    Action,
    Condition,
    Desired,
    Key,
    Need,
    Observed,
    Owner,
    Phase,
    Plan,
    Recorded,
    RecordPhase,
)
from forge.render.causes import cause_text

ME = Owner("lab", "id-1")
OTHER = Owner("other", "id-2")
NET = Key("network", "lab")


def svc(name: str) -> Key:
    return Key("service", name)


def network(subnet: str = "10.64.0.0/22") -> Desired:
    resource = NetworkResource("lab-net", subnet)
    return Desired(NET, "lab-net", fingerprint(resource), resource)


def service(
    name: str,
    *args: str,
    needs: tuple[Need, ...] = (),
    start: bool = True,
    health: bool = False,
    on_network: bool = False,
) -> Desired:
    check = HealthCheck(ProbeType.TCP, port=80, interval_s=0.02, timeout_s=0.02) if health else None
    resource = ServiceResource(name, f"lab-{name}", "app:1", args=args, health=check)
    needs = (*needs, Need(NET)) if on_network else needs
    replaces = (NET,) if on_network else ()
    return Desired(svc(name), f"lab-{name}", fingerprint(resource), resource, needs, start, health, replaces)


def need(name: str, condition: Condition = Condition.STARTED) -> Need:
    return Need(svc(name), condition)


def live(
    desired: Desired, phase: Phase | None = None, owner: Owner | None = ME, **fields: object
) -> Observed:
    """Build the observed state of a resource that matches its desired state."""
    default = Phase.PRESENT if desired.key.kind in ("network", "image") else Phase.RUNNING
    base = Observed(desired.key, owner, desired.fingerprint, phase or default, id=f"id-{desired.key.name}")
    from dataclasses import replace

    return replace(base, **fields)  # type: ignore[arg-type]


def record(desired: Desired, phase: RecordPhase = RecordPhase.CREATED, *, ready: bool = True) -> Recorded:
    return Recorded(
        desired.key, phase, desired.name, desired.fingerprint, f"id-{desired.key.name}", 1.0, ready
    )


def plan_text(plan: Plan) -> str:
    """Format each action's verb, key, cause and dependencies on one line."""
    return "".join(f"{_line(action)}\n" for action in plan.actions)


def _line(action: Action) -> str:
    line = f"{action.change.verb} {action.change.key}, {cause_text(action.change)}"
    return f"{line} <- {', '.join(need_text(n) for n in action.after)}" if action.after else line
