"""Build status conditions, keeping `lastTransitionTime` while the status is unchanged."""

from collections.abc import Iterable, Sequence

from grid.contract.instants import write_instant
from grid.crd.base import Condition
from praxis_frozen import Frozen

# Longer condition messages are truncated.
MAX_MESSAGE = 1024


class ConditionUpdate(Frozen):
    """The desired value of a condition. `holds` is None for Unknown, and `reason` is CamelCase."""

    type: str
    holds: bool | None
    reason: str
    message: str = ""


_STATUS = {True: "True", False: "False", None: "Unknown"}


def conditions(
    updates: Iterable[ConditionUpdate], before: Iterable[Condition], generation: int, now: float
) -> list[dict[str, object]]:
    """Render *updates* as status conditions, dropping previous conditions of other types."""
    known = {condition.type: condition for condition in before}
    return [_condition(update, known.get(update.type), generation, now) for update in updates]


def are_current(updates: Sequence[ConditionUpdate], before: Sequence[Condition], generation: int) -> bool:
    """Return whether a resource's conditions *before* equal *updates*, in order and for *generation*."""
    return len(updates) == len(before) and all(
        condition.type == update.type
        and condition.status == _STATUS[update.holds]
        and condition.reason == update.reason
        and condition.message == update.message[:MAX_MESSAGE]
        and condition.observed_generation == generation
        for update, condition in zip(updates, before, strict=True)
    )


def _condition(
    update: ConditionUpdate, before: Condition | None, generation: int, now: float
) -> dict[str, object]:
    status = _STATUS[update.holds]
    same = before is not None and before.status == status
    return {
        "type": update.type,
        "status": status,
        "reason": update.reason,
        "message": update.message[:MAX_MESSAGE],
        "observedGeneration": generation,
        "lastTransitionTime": before.last_transition_time if before and same else write_instant(int(now)),
    }
