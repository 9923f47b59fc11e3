"""Judge a custom resource by the conventions of Kubernetes' kstatus, which Flux and Helm use too.

The first of these rules that applies decides. "Not judged" means that nothing shows whether it works.

1. It is being deleted, or `status.observedGeneration` is behind its generation: not ready.

2. `Reconciling` is true: not ready. `Stalled` is true: failed.

3. `Ready` is false, unknown or about an older generation: not ready.

4. It does not meet the condition of the last `wait` step on it: not ready, or not judged if a later step may
have ended that condition.

5. `Ready` is true: ready, or not judged if a false condition reports an error. Without `Ready`, a resource
with a status is ready if it meets the condition of that `wait` step.

6. Otherwise it is not judged, where kstatus would call it ready, because no rule tells whether another
condition is good or bad when false. Without a status it gets no warning either, since nothing says that it
will ever get one.
"""

import re
from collections.abc import Iterator

from forge.plan.objects import Object
from forge.plan.readiness.states import Cause, Verdict, not_judged
from forge.stack.readiness.conditions import WaitCondition, WaitState, evaluate_condition
from forge.stack.readiness.status_conditions import (
    NOT_OBSERVED,
    all_conditions,
    conditions_of,
    find_condition,
    is_status_stale,
    is_true,
    status_of,
)
from praxis_frozen import Frozen

_AN_ERROR = re.compile(r"(?!Not?[A-Z])\w*(Error|Failed|Failure)")
"""Matches a condition's reason that reports an error, such as `ReconcileError`, but not `NoError`."""
_BUILT_IN_GROUPS = frozenset(
    f"{name}.k8s.io"
    for name in (
        *("admissionregistration", "apiextensions", "apiregistration", "certificates", "coordination"),
        *("discovery", "events", "flowcontrol.apiserver", "networking", "node", "rbac.authorization"),
        *("resource", "scheduling", "storage"),
    )
)


def is_custom(api_version: str) -> bool:
    """Whether an API version belongs to a custom resource, and not to Kubernetes' own groups."""
    group = api_version.rpartition("/")[0]
    return "." in group and group not in _BUILT_IN_GROUPS


class AwaitedState(Frozen):
    """The condition that the last `wait` step on a custom resource waited for, used to judge readiness.

    Attributes:
        is_lasting: True if the condition must still hold, because no later step is known to end it.
        has_later_steps: True if other steps follow the `wait`. A slow operator may still end the condition in
            response to them.
    """

    condition: WaitCondition
    is_lasting: bool = True
    has_later_steps: bool = False

    def is_met_by(self, resource: Object) -> bool:
        return evaluate_condition(self.condition, [resource]).state is WaitState.MET


def judge_resource(resource: Object, awaited: AwaitedState | None = None) -> Verdict:
    """Decide whether a custom resource is ready, from its status and the last `wait` step on it."""
    own = _by_conventions(resource)
    if awaited is None or own.cause is not Cause.NONE:
        return own
    by_step = judge_by_wait(resource, awaited)
    if by_step.cause is not Cause.NONE:
        return by_step
    return own if says_ready(resource) or not _has_status(resource) else by_step


def judge_by_wait(resource: Object, awaited: AwaitedState) -> Verdict:
    result = evaluate_condition(awaited.condition, [resource])
    if result.state is WaitState.MET:
        return Verdict()
    seen = "; ".join(dict.fromkeys((result.short_reason, *_reports(resource))))
    if awaited.is_lasting:
        if awaited.has_later_steps:
            seen += "; if a later step ends that state, add a `wait` step for the next one"
        return Verdict(Cause.STARTING, f"it no longer meets its last `wait` step: {seen}")
    return not_judged(
        f"not judged: a later step may have ended the state of its `wait` step: {seen}; "
        "to judge it, add a `wait` step at the end"
    )


def _by_conventions(resource: Object) -> Verdict:
    if resource["metadata"].get("deletionTimestamp"):
        return Verdict(Cause.STARTING, "it is being deleted")
    if is_status_stale(resource):
        return Verdict(Cause.STARTING, NOT_OBSERVED)
    is_ready = is_true(resource, "ready")
    for condition in conditions_of(resource):
        if condition.type == "Stalled" and condition.says("true"):
            return Verdict(Cause.ENDED, str(condition))
        is_overruled = condition.is_stale and is_ready
        if condition.type in ("Reconciling", "Stalled") and condition.status == "True" and not is_overruled:
            return Verdict(Cause.STARTING, str(condition))
    if is_ready:
        return _unless_contradicted(resource)
    ready = find_condition(resource, "ready")
    if ready is not None and (ready.is_stale or ready.says("false") or ready.says("unknown")):
        return Verdict(Cause.STARTING, str(ready))
    if not _has_status(resource):
        return not_judged()
    advice = "add a `wait` step that says what ready means"
    return not_judged("; ".join(("not judged: it has no Ready condition", *_reports(resource), advice)))


def _has_status(resource: Object) -> bool:
    return any(value for name, value in status_of(resource).items() if name != "observedGeneration")


def reports_generation(resource: Object) -> bool:
    """Whether the resource's status has an `observedGeneration`."""
    return isinstance(status_of(resource).get("observedGeneration"), int)


def says_ready(resource: Object) -> bool:
    return is_true(resource, "ready")


def run_phase(resource: Object) -> str:
    """Return the phase of an Argo or Tekton run, such as `Running`, `Succeeded` or `Failed`.

    Argo has `status.phase`. For Tekton, the phase is derived from the `Succeeded` condition.
    """
    if condition := find_condition(resource, "succeeded"):
        return {"True": "Succeeded", "Unknown": "Running"}.get(condition.status, "Failed")
    return str(status_of(resource).get("phase", ""))


def _unless_contradicted(resource: Object) -> Verdict:
    """Return the verdict on a resource with `Ready=True`: ready, unless another condition contradicts that.

    The verdict is "not judged" if a false condition has a reason such as `ReconcileError`.
    """
    errors = [
        str(one) for one in conditions_of(resource) if one.says("false") and _AN_ERROR.fullmatch(one.reason)
    ]
    return not_judged(f"not judged: Ready is True, but {'; '.join(errors)}") if errors else Verdict()


def _reports(resource: Object) -> Iterator[str]:
    """Yield a description of each of the resource's conditions, and of its phase."""
    yield from dict.fromkeys(map(str, all_conditions(resource)))
    if phase := status_of(resource).get("phase"):
        yield f"its phase is {phase}"
