"""Format active faults as text and JSON."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from forge.plan.faults import Fault, FaultMode, TargetType
from forge.render.style import Style
from forge.render.style import seconds as duration


def faults_lines(faults: Sequence[Fault], now: float, style: Style) -> tuple[str, ...]:
    """Format each fault's type, target and age. *now* is in Unix seconds."""
    if not faults:
        return ("No active faults.",)
    width = max(len(fault.name) for fault in faults)
    lines = [
        f"{style.paint(fault.mode.value, 'yellow')}  {fault.name:<{width}}  {_details(fault, now)}"
        for fault in faults
    ]
    return (*lines, "End them with `praxis-forge fault restore --all` or `up`.")


def _details(fault: Fault, now: float) -> str:
    since = f"for {duration(max(0.0, now - fault.at))}"
    if fault.target.type is not TargetType.WORKLOAD or fault.mode is FaultMode.PAUSE:
        return since
    return f"{since}, had {fault.replicas} replica{'' if fault.replicas == 1 else 's'}"


def faults_json(faults: Sequence[Fault]) -> dict[str, Any]:
    return {
        "faults": [
            {"name": f.name, "how": f.mode.value, "at": f.at}
            | ({"replicas": f.replicas} if f.target.type is TargetType.WORKLOAD else {})
            for f in faults
        ]
    }
