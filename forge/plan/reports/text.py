"""Format a plan as plain text, one line per step.

create network/lab, not found
create service/api, not found <- network/lab, service/db healthy
"""

from __future__ import annotations

from forge.plan.values import Condition, Need, Plan, Step


def plan_text(plan: Plan) -> str:
    """Format each step's verb, key, cause and dependencies on one line."""
    return "".join(f"{_line(step)}\n" for step in plan.steps)


def need_text(need: Need) -> str:
    """Format a dependency, such as `service/db healthy`, omitting the default condition `started`."""
    return str(need.key) if need.condition is Condition.STARTED else f"{need.key} {need.condition}"


def _line(step: Step) -> str:
    line = f"{step.change.verb} {step.change.key}, {step.change.cause}"
    return f"{line} <- {', '.join(need_text(n) for n in step.after)}" if step.after else line
