"""Notice that `up` itself has moved a captured address, as when a tool makes its Service again.

The plan could not know that, so the readers of the capture need a second pass.
"""

from dataclasses import replace

from forge.app.reconcile.prepare import PreparedPlan
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Plan
from forge.threads import IMPORT_LOCK


def has_moved_a_capture(prepared: PreparedPlan, applied: Plan) -> bool:
    """Whether steps have run, and a captured address or port now differs from its record."""
    if not any(action.change.key.kind == "step" for action in applied.actions):
        return False
    state = prepared.lab.store.read()
    if state is None or not state.captures:
        return False
    with IMPORT_LOCK:
        from forge.stack.changes.moved_captures import moved_captures

    adapters = prepared.factories.adapters(applied.runtime)
    return any(moved_captures(name, state.resources, applied.desired, adapters) for name in state.captures)


def as_one_run(first: tuple[Plan, RunOutcome], second: tuple[Plan, RunOutcome]) -> tuple[Plan, RunOutcome]:
    """Return the plan and the outcome of both passes, with each resource once."""
    (first_plan, first_outcome), (plan, outcome) = first, second
    acted = {action.change.key for action in first_plan.actions}
    added = [action for action in plan.actions if action.change.key not in acted]
    kept = tuple(change for change in plan.kept if change.key not in acted)
    repeated = {*outcome.done, *outcome.failed, *outcome.skipped}
    done = [key for key in first_outcome.done if key not in repeated]
    return (
        replace(plan, actions=(*first_plan.actions, *added), kept=kept),
        replace(outcome, done=(*done, *outcome.done), timings={**first_outcome.timings, **outcome.timings}),
    )
