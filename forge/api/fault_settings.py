"""Parse and validate the keyword arguments of `lab.fault` calls, such as `peers` and `by`. No I/O."""

from collections.abc import Mapping
from typing import Any

from forge.api.bounds import invalid, seconds
from forge.app.faults.network import TrafficOptions
from forge.plan.faults.records import Direction
from forge.spec.links import fraction
from praxis_frozen import Frozen


class FaultSettings(Frozen):
    grace_s: float | None
    traffic: TrafficOptions
    pod: str
    whole_disk: bool


def parse_settings(given: Mapping[str, Any]) -> FaultSettings:
    """Parse the keyword arguments of a fault. Raises UsageError for an invalid value."""
    peers = given.get("peers", ())
    direction = given.get("direction", Direction.BOTH)
    if direction not in tuple(Direction):
        raise invalid(f"{direction!r} is not a direction", "use both, out or in")
    traffic = TrafficOptions(
        peers=(peers,) if isinstance(peers, str) else tuple(peers),
        direction=Direction(direction),
        delay_s=seconds(given.get("by", 0), "by"),
        jitter_s=seconds(given.get("jitter", 0), "jitter"),
        loss=_share(given["percent"]) if "percent" in given else 0.0,
    )
    pod = given.get("pod")
    # An empty name, as from a lookup that found nothing, would otherwise aim the fault at all pods.
    if pod is not None and not (pod and isinstance(pod, str)):
        raise invalid(f"pod={pod!r} is not the name of a pod", 'write its name, or "any"')
    grace = given.get("grace")
    grace_s = None if grace is None else seconds(grace, "grace")
    return FaultSettings(grace_s, traffic, pod or "", bool(given.get("whole_disk")))


def _share(percent: float | str) -> float:
    try:
        return fraction(str(percent))
    except ValueError:
        raise invalid(f"percent={percent!r} is not a percentage", 'write 5 or "5%"') from None
