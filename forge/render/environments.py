"""Format the labs listed by `ls` and `gc` as text and JSON."""

from collections.abc import Sequence
from typing import Any

from forge.plan.reports.environments import EnvironmentStatus, EnvironmentSummary
from forge.render.status import table
from forge.render.style import Style


def environments_lines(lines: Sequence[EnvironmentSummary], style: Style) -> tuple[str, ...]:
    if not lines:
        return ("No environment is up on this host.",)
    rows = [
        (
            line.owner.environment,
            line.state.value,
            line.runtime or "-",
            "-" if line.resources is None else str(line.resources),
            line.last or "-",
            line.state_dir or "-",
        )
        for line in lines
    ]
    found = table([("ENVIRONMENT", "STATE", "RUNTIME", "RESOURCES", "LAST", "DIRECTORY"), *rows], style)
    if any(line.state is EnvironmentStatus.ORPHAN for line in lines):
        return (*found, "An orphan's state directory was deleted. `praxis-forge gc` removes its resources.")
    return found


def environments_json(lines: Sequence[EnvironmentSummary]) -> dict[str, Any]:
    return {"environments": [environment_json(line) for line in lines]}


def environment_json(line: EnvironmentSummary) -> dict[str, Any]:
    return {
        "environment": line.owner.environment,
        "environmentId": line.owner.environment_id,
        "state": line.state.value,
        "runtime": line.runtime,
        "stateDir": line.state_dir,
        "resources": line.resources,
        "onEngine": line.on_engine,
        "last": line.last,
    }
