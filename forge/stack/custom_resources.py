"""Judge a custom resource by the conventions of Kubernetes' kstatus, which Flux and Helm use too.

The first of these that holds decides:

1. It is being deleted, or `status.observedGeneration` is not its generation: not ready.
2. `Reconciling` is true: not ready. `Stalled` is true: failed.
3. `Ready` is false or unknown: not ready.
4. It is ready. So is one without a status, since nothing says that it will ever get one.
"""

from __future__ import annotations

from forge.plan.objects import Object
from forge.plan.readiness import Cause, Verdict
from forge.stack.released_labs import READY_DOES_NOT_COUNT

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


def judge_resource(resource: Object) -> Verdict:
    if resource["metadata"].get("deletionTimestamp"):
        return Verdict(Cause.STARTING, "it is being deleted")
    behind = Verdict(Cause.STARTING, "the controller has not observed its latest generation")
    if _is_behind(_status(resource), resource):
        return behind
    conditions = _conditions(resource)
    for condition in conditions:
        if condition.get("status") != "True":
            continue
        if condition.get("type") == "Reconciling":
            return Verdict(Cause.STARTING, _describe(condition))
        if condition.get("type") == "Stalled":
            return behind if _is_behind(condition, resource) else Verdict(Cause.ENDED, _describe(condition))
    if (resource.get("apiVersion"), resource.get("kind")) == READY_DOES_NOT_COUNT:
        return Verdict()
    for condition in conditions:
        if condition.get("type") == "Ready" and condition.get("status") in ("False", "Unknown"):
            return Verdict(Cause.STARTING, _describe(condition))
    return Verdict()


def reports_generation(resource: Object) -> bool:
    """Whether its status tells which version of the spec it is about."""
    return isinstance(_status(resource).get("observedGeneration"), int)


def says_ready(resource: Object) -> bool:
    return any((one.get("type"), one.get("status")) == ("Ready", "True") for one in _conditions(resource))


def run_phase(resource: Object) -> str:
    """Return a workflow's phase. Argo states it, and Tekton has a `Succeeded` condition instead."""
    for condition in _conditions(resource):
        if condition.get("type") == "Succeeded":
            return {"True": "Succeeded", "Unknown": "Running"}.get(str(condition.get("status")), "Failed")
    return str(_status(resource).get("phase", ""))


def _is_behind(report: Object, resource: Object) -> bool:
    observed = report.get("observedGeneration")
    return isinstance(observed, int) and observed != resource["metadata"].get("generation", observed)


def _status(resource: Object) -> Object:
    status = resource.get("status")
    return status if isinstance(status, dict) else {}


def _conditions(resource: Object) -> list[Object]:
    conditions = _status(resource).get("conditions")
    if not isinstance(conditions, list):
        return []
    return [one for one in conditions if isinstance(one, dict)]


def _describe(condition: Object) -> str:
    text = f"{condition['type']} is {condition['status']}"
    because = ": ".join(str(condition[key]) for key in ("reason", "message") if condition.get(key))
    return f"{text} ({because})" if because else text
