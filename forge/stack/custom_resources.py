"""Judge a custom resource by the conventions of Kubernetes' kstatus, which Flux and Helm use too.

The first of these that holds decides:

1. It is being deleted, or `status.observedGeneration` is behind its generation: not ready.
2. `Reconciling` is true: not ready. `Stalled` is true: failed.
3. `Ready` is true: ready, or not judged if a false condition reports an error.
   `Ready` is false, unknown or about an older generation: not ready.
4. It meets the condition of one of the lab's `wait` steps: ready.
5. It is not judged, where kstatus would call it ready. No rule tells whether another condition is good or bad
   when false. Without a status it is not even named, since nothing says that it will ever get one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator

from forge.plan.objects import Object
from forge.plan.readiness import Cause, Verdict, not_judged
from forge.stack.conditions import WaitCondition, WaitState, evaluate_condition
from forge.stack.released_labs import READY_DOES_NOT_COUNT
from forge.stack.status_conditions import (
    NOT_OBSERVED,
    StatusCondition,
    conditions_of,
    find_condition,
    is_status_stale,
    is_true,
    status_of,
)

_AN_ERROR = re.compile(r"(?!Not?[A-Z])\w*(Error|Failed|Failure)")
"""A reason such as `ReconcileError`, and not `NoError`."""
_BUILT_IN_GROUPS = frozenset(
    f"{name}.k8s.io"
    for name in (
        *("admissionregistration", "apiextensions", "apiregistration", "certificates", "coordination"),
        *("discovery", "events", "flowcontrol.apiserver", "networking", "node", "rbac.authorization"),
        *("resource", "scheduling", "storage"),
    )
)


def is_custom(api_version: str) -> bool:
    """Whether the API group is not Kubernetes' own. That of a CRD must have a dot."""
    group = api_version.rpartition("/")[0]
    return "." in group and group not in _BUILT_IN_GROUPS


def judge_resource(
    resource: Object, awaited: Callable[[Object], Iterable[WaitCondition]] = lambda _: ()
) -> Verdict:
    """Judge a resource. *awaited* returns the conditions that the lab's `wait` steps ask of it."""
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
    if (resource.get("apiVersion"), resource.get("kind")) == READY_DOES_NOT_COUNT:
        return not_judged()
    ready = find_condition(resource, "ready")
    if ready is not None and (ready.is_stale or ready.says("false") or ready.says("unknown")):
        return Verdict(Cause.STARTING, str(ready))
    if not any(value for name, value in status_of(resource).items() if name != "observedGeneration"):
        return not_judged()
    results = {evaluate_condition(one, [resource]).state for one in awaited(resource)}
    return Verdict() if results == {WaitState.MET} else not_judged(_advice(resource, has_step=bool(results)))


def reports_generation(resource: Object) -> bool:
    """Whether its status tells which version of the spec it is about."""
    return isinstance(status_of(resource).get("observedGeneration"), int)


def says_ready(resource: Object) -> bool:
    return is_true(resource, "ready")


def run_phase(resource: Object) -> str:
    """Return a workflow's phase. Argo states it, and Tekton has a `Succeeded` condition instead."""
    if condition := find_condition(resource, "succeeded"):
        return {"True": "Succeeded", "Unknown": "Running"}.get(condition.status, "Failed")
    return str(status_of(resource).get("phase", ""))


def _unless_contradicted(resource: Object) -> Verdict:
    """An operator that cannot apply an edit may leave `Ready` true, and report the error beside it."""
    errors = [
        str(one) for one in conditions_of(resource) if one.says("false") and _AN_ERROR.fullmatch(one.reason)
    ]
    return not_judged(f"not judged: Ready is True, but {'; '.join(errors)}") if errors else Verdict()


def _advice(resource: Object, *, has_step: bool) -> str:
    """Say what a resource without `Ready` reports, and which step would judge it."""
    conditions = dict(_conditions_by_wait(resource))
    untrue = {wait: one for wait, one in conditions.items() if not one.says("true")}
    parts = ["not judged: it has no Ready condition", *dict.fromkeys(map(str, untrue.values()))]
    if phase := status_of(resource).get("phase"):
        parts.append(f"its phase is {phase}")
    if has_step:
        return "; ".join((*parts, "it does not meet the condition of its `wait` step"))
    by_value = f"'jsonpath={{.status.{'phase' if phase else 'FIELD'}}}=VALUE'"
    example = next(iter(untrue or conditions), by_value)
    metadata = resource["metadata"]
    group = resource.get("apiVersion", "").partition("/")[0]
    name = f"{resource.get('kind', '').lower()}.{group}/{metadata.get('name')}"
    where = f", namespace: {metadata['namespace']}" if metadata.get("namespace") else ""
    step = f"{{type: wait, resource: {name}{where}, condition: {example}}}"
    return "; ".join((*parts, f"add a step that says what ready means, such as {step}"))


def _conditions_by_wait(resource: Object) -> Iterator[tuple[str, StatusCondition]]:
    """Yield each condition with the `condition` of a step that waits for it.

    A resource without any may have them for each entry of a list, as a route has for each parent.
    """
    if own := conditions_of(resource):
        yield from ((one.type, one) for one in own)
        return
    for name, entries in status_of(resource).items():
        for index, entry in enumerate(entries if isinstance(entries, list) else ()):
            for one in conditions_of(resource, entry) if isinstance(entry, dict) else ():
                path = f'.status.{name}[{index}].conditions[?(@.type=="{one.type}")].status'
                yield f"'jsonpath={{{path}}}=True'", one
