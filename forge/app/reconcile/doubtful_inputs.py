"""Refuse a plan that would give a Helm chart an input with another meaning than the user typed."""

from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import ForgeError
from forge.plan.resources import StepResource
from forge.plan.values import Verb
from forge.spec.rules import chart_inputs
from forge.spec.rules.step_links import leaves_of


def doubtful_inputs(prepared: PreparedPlan) -> ForgeError | None:
    """Return the error for the doubtful inputs of new and edited steps. A step that is up passes."""
    loaded = prepared.desired_state.loaded
    if not any(warning.code == chart_inputs.CODE for warning in loaded.warnings):
        return None
    records = prepared.state.resources if prepared.state else {}
    applied = {
        (key.cluster, record.fingerprint) for key, record in records.items() if key in prepared.observed
    }
    edited = set()
    for action in prepared.plan.actions:
        key = action.change.key
        desired = prepared.plan.desired.get(key)
        if (
            action.change.verb is Verb.REMOVE
            or desired is None
            or not isinstance(desired.resource, StepResource)
        ):
            continue
        # A step that reads a stopped cluster's address has no fingerprint yet.
        is_up = (key.cluster, desired.fingerprint) in applied if desired.fingerprint else key in records
        if not is_up:
            edited.add((key.cluster, desired.resource.stack, desired.resource.index - 1))
    leaves = leaves_of(loaded.environment)
    leaves = [leaf for leaf in leaves if (leaf.instance.cluster, leaf.instance.stack, leaf.path[4]) in edited]
    return chart_inputs.rejection(loaded.file, chart_inputs.doubtful_inputs(loaded.source, leaves))
