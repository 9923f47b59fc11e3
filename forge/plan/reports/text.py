"""Wording that plans and progress messages share."""

from forge.plan.values import Condition, Need


def need_text(need: Need) -> str:
    """Format a dependency, such as `service/db healthy`, omitting the default condition `started`."""
    return str(need.key) if need.condition is Condition.STARTED else f"{need.key} {need.condition}"
