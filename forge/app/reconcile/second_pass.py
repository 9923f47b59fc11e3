"""Find the steps that `up` itself has outdated, so that a further pass can repair them.

A plan cannot know that a tool will make its Service again, that a ServiceAccount will get a new UID, or that
the source of a copy will change.
"""

from dataclasses import replace

from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import Unhealthy
from forge.plan.fingerprint import keyed_hash
from forge.plan.reports.run import RunOutcome
from forge.plan.resources import StepResource
from forge.plan.step_traits import runs_a_command
from forge.plan.values import Key, Plan
from forge.threads import IMPORT_LOCK


def outdated_steps(prepared: PreparedPlan, applied: Plan) -> dict[Key, str]:
    """Return the steps that a complete run has left outdated, each with the cause."""
    outdated = dict.fromkeys(
        _stale_kubeconfig_readers(prepared, applied), "a kubeconfig that it reads has changed"
    )
    if not any(action.change.key.kind == "step" for action in applied.actions):
        return outdated
    state = prepared.lab.store.read()
    if state is None:
        return {}
    with IMPORT_LOCK:
        from forge.stack.changes.moved_captures import moved_captures
        from forge.stack.changes.step_drift import edit_of

    adapters = prepared.factories.adapters(applied.runtime)
    for cluster in state.captures:
        moved = moved_captures(cluster, state.resources, applied.desired, adapters)
        outdated |= dict.fromkeys(moved, "its captured value has changed")
    for key, desired in applied.desired.items():
        if isinstance(desired.resource, StepResource) and (
            cause := edit_of(desired.resource, adapters, only_rechecked=True)
        ):
            outdated[key] = cause
    return outdated


def _stale_kubeconfig_readers(prepared: PreparedPlan, applied: Plan) -> list[Key]:
    """Return the steps that have read a file of `spec.kubeconfigs` before this run refreshed it."""
    spec = prepared.desired_state.spec
    state = prepared.lab.store.read() if spec.spec.kubeconfigs else None
    if state is None:
        return []
    with IMPORT_LOCK:
        from forge.stack.changes.fingerprint import fingerprint
        from forge.stack.order.flatten import flatten
        from forge.stack.order.kubeconfig_readers import kubeconfig_readers

    files = prepared.factories.adapters(applied.runtime).files.within(spec.spec.root)
    acted = {action.change.key for action in applied.actions}
    stale = []
    for key in dict(kubeconfig_readers(spec, [key for key, _ in flatten(spec)])):
        desired, record = applied.desired.get(key), state.resources.get(key)
        if desired is None or record is None or not isinstance(desired.resource, StepResource):
            continue
        if key in acted and runs_a_command(desired):  # it may have changed the file itself
            continue
        if keyed_hash(fingerprint(desired.resource, files), state.key) != record.fingerprint:
            stale.append(key)
    return stale


def never_settles(key: Key, cause: str) -> Unhealthy:
    return Unhealthy(
        "FG0883",
        f"{key} does not stay as `up` leaves it",
        why=f"{cause}, also after two repairs",
        hint="find the step or controller that keeps changing it; for a capture, set `follow: false`",
        changed=True,
    )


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
