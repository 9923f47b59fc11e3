"""Format a plan as plain text, one line per action.

create network/lab, not found
create service/api, not found <- network/lab, service/db healthy
"""

from __future__ import annotations

from forge.plan.values import Action, Condition, Need, Plan


def plan_text(plan: Plan) -> str:
    """Format each action's verb, key, cause and dependencies on one line."""
    return "".join(f"{_line(action)}\n" for action in plan.actions)


def need_text(need: Need) -> str:
    """Format a dependency, such as `service/db healthy`, omitting the default condition `started`."""
    return str(need.key) if need.condition is Condition.STARTED else f"{need.key} {need.condition}"


def _line(action: Action) -> str:
    line = f"{action.change.verb} {action.change.key}, {action.change.cause}"
    return f"{line} <- {', '.join(need_text(n) for n in action.after)}" if action.after else line
