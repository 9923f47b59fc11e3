"""Find the steps that a plan lists although a complete `up` has just ended, so that `status` will fail."""

from dataclasses import replace

from forge.plan.causes import ChangeCause, Reason
from forge.plan.details import Mark
from forge.plan.step_traits import only_waits
from forge.plan.values import Change, Plan

_FOLLOWS_ANOTHER = (
    Reason.DEPENDENCY_CHANGES,
    Reason.BASE_REPLACED,
    Reason.BASE_RECREATED,
    Reason.RESTARTS_IF_CHANGED,
    Reason.RERUNS_HOOK,
)


def ran_a_step(applied: Plan) -> bool:
    """Whether a run has applied or removed a step that does more than wait."""
    for action in applied.actions:
        key = action.change.key
        is_wait = key in applied.desired and only_waits(applied.desired[key])
        if key.kind == "step" and not (is_wait or action.change.only_restarts):
            return True
    return False


def unsettled_steps(plan: Plan) -> list[Change]:
    """Return the steps that are in a plan for a reason of their own, each with only those causes."""
    unsettled = []
    for action in plan.actions:
        own = tuple(filter(_is_own, action.change.causes))
        if action.change.key.kind == "step" and own:
            unsettled.append(replace(action.change, causes=own))
    return unsettled


def _is_own(cause: ChangeCause) -> bool:
    if cause.reason is Reason.WORKLOAD_UNREADY:  # the run's own wait has reported it
        return False
    return cause.reason not in _FOLLOWS_ANOTHER and cause.detail.mark is not Mark.OVERLAPS
