"""Check whether a pod fits the single node, with kube-scheduler's messages. No I/O."""

from forge.embedded.api.machinery import selectors
from forge.embedded.api.machinery.values import Json, dig

_NODE_OPERATORS: dict[str, selectors.Operator] = {**selectors.EXPRESSIONS, "Gt": "gt", "Lt": "lt"}


def unschedulable_reason(pod: Json, node: Json) -> str:
    """Return why the pod cannot run on the node, or ""."""
    why = _failed_predicate(pod, node)
    return (
        f"0/1 nodes are available: 1 {why}. preemption: 0/1 nodes are available: 1 Preemption is not "
        "helpful for scheduling."
        if why
        else ""
    )


def _failed_predicate(pod: Json, node: Json) -> str:
    if pod["spec"].get("schedulerName") not in (None, "", "default-scheduler"):
        return "node(s) only accept pods from default-scheduler"
    tolerations = pod["spec"].get("tolerations") or []
    cordon = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}
    if dig(node, "spec", "unschedulable") and not _is_tolerated(cordon, tolerations):
        return "node(s) were unschedulable"
    for taint in dig(node, "spec", "taints") or []:
        if taint.get("effect") in ("NoSchedule", "NoExecute") and not _is_tolerated(taint, tolerations):
            return f"node(s) had untolerated taint {{{taint['key']}: {taint.get('value') or ''}}}"
    labels = node["metadata"].get("labels") or {}
    wanted = pod["spec"].get("nodeSelector") or {}
    if any(labels.get(key) != value for key, value in wanted.items()) or not _has_affinity(pod, labels):
        return "node(s) didn't match Pod's node affinity/selector"
    return ""


def _is_tolerated(taint: Json, tolerations: list[Json]) -> bool:
    for one in tolerations:
        if one.get("effect") and one["effect"] != taint.get("effect"):
            continue
        if not one.get("key") and one.get("operator") == "Exists":
            return True
        if one.get("key") != taint["key"]:
            continue
        if one.get("operator") == "Exists" or (one.get("value") or "") == (taint.get("value") or ""):
            return True
    return False


def _has_affinity(pod: Json, labels: Json) -> bool:
    path = ("affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution", "nodeSelectorTerms")
    terms = dig(pod["spec"], *path)
    if not terms:
        return True
    for term in terms:
        expressions = term.get("matchExpressions")
        if expressions and all(_holds(expression, labels) for expression in expressions):
            return True
    return False


def _holds(expression: Json, labels: Json) -> bool:
    """Return whether a node's labels meet one expression of a node selector term.

    As in kube-scheduler, an unknown operator matches no node, and neither does Gt or Lt without exactly one
    integer.
    """
    operator = _NODE_OPERATORS.get(expression.get("operator", ""))
    values = tuple(sorted(expression.get("values") or ()))
    is_one_integer = len(values) == 1 and selectors.INTEGER.match(values[0])
    if operator is None or (operator in ("gt", "lt") and not is_one_integer):
        return False
    return selectors.Requirement(expression.get("key", ""), operator, values).holds(labels)
