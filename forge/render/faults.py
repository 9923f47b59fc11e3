"""Format active faults as text and JSON."""

from collections.abc import Sequence
from typing import Any

from forge.plan.faults.records import Fault, FaultMode, TargetType
from forge.render.style import Style
from forge.render.style import seconds as duration


def faults_lines(
    faults: Sequence[Fault], now: float, style: Style, *, ends_faults: str = "up"
) -> tuple[str, ...]:
    """Format each fault's type, target and age.

    Args:
        now: Unix seconds.
        ends_faults: The command that also ends all faults.
    """
    if not faults:
        return ("No active faults.",)
    width = max(len(fault.name) for fault in faults)
    lines = [
        f"{style.paint(fault.mode.value, 'yellow')}  {fault.name:<{width}}  {_details(fault, now)}"
        for fault in faults
    ]
    return (
        *lines,
        f"End them with `praxis-forge fault restore --all` or `{ends_faults}`.",
    )


def injected_lines(faults: Sequence[Fault], now: float) -> list[str]:
    """Return a line that confirms each newly injected fault, and says when it ends if it has a time limit."""
    return [", ".join(filter(None, (str(f).removeprefix("fault "), ending(f, now)))) for f in faults]


def _details(fault: Fault, now: float) -> str:
    parts = [f"began {duration(max(0.0, now - fault.at))} ago"]
    if fault.pod_traffic:
        parts.append(f"on {', '.join(pod.name for pod in fault.pod_traffic.pods)}")
        if fault.mode is FaultMode.LOSS:
            parts.append(f"{fault.pod_traffic.loss * 100:g}% loss")
    elif fault.pod:
        parts.append(f"only the pod {fault.pod}")
    elif fault.target.type is TargetType.WORKLOAD and fault.mode is not FaultMode.PAUSE:
        parts.append(f"had {fault.replicas} replica{'' if fault.replicas == 1 else 's'}")
    if fault.traffic and fault.traffic.paths and fault.mode is not FaultMode.PARTITION:
        parts.append(str(fault.traffic.impairment))
    return ", ".join(filter(None, (*parts, ending(fault, now))))


def ending(fault: Fault, now: float) -> str:
    """Return `ends in 5s`, `ending` or `overdue by 5s` for a fault with a time limit, otherwise ""."""
    if fault.until is None:
        return ""
    if fault.is_overdue(now):
        return f"overdue by {duration(now - fault.until)} (FG0828)"
    return f"ends in {duration(fault.until - now)}" if now < fault.until else "ending"


def faults_json(faults: Sequence[Fault]) -> dict[str, Any]:
    return {
        "faults": [
            fault_json(f)
            | ({"replicas": f.replicas} if f.target.type is TargetType.WORKLOAD and not f.pod_traffic else {})
            for f in faults
        ]
    }


def fault_json(fault: Fault) -> dict[str, Any]:
    found: dict[str, Any] = {"name": fault.name, "how": fault.mode.value, "at": fault.at}
    if fault.until is not None:
        found["until"] = fault.until
    if fault.pod:
        found["pod"] = fault.pod
    if traffic := fault.traffic:
        found |= {
            "target": str(traffic.target),
            "peers": list(map(str, traffic.peers)),
            "direction": traffic.direction.value,
            "delaySeconds": traffic.impairment.delay_s,
            "jitterSeconds": traffic.impairment.jitter_s,
            "loss": traffic.impairment.loss,
        }
    if pod_traffic := fault.pod_traffic:
        found |= {
            "target": pod_traffic.target,
            "peers": list(pod_traffic.peers),
            "direction": pod_traffic.direction,
            "loss": pod_traffic.loss,
            "pods": [pod.name for pod in pod_traffic.pods],
        }
    return found


def fault_label(logged: str) -> str:
    """Shorten a fault's line in the activity log to a label for reports, such as `partition a:b`."""
    label = logged.removeprefix("fault ")
    return label.removesuffix(" (100% loss)") if label.startswith("partition") else label
