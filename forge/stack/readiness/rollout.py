"""Decide whether a workload's rollout is complete, by the rules of `kubectl rollout status`."""

from typing import Final

from forge.plan.objects import Object

KINDS: Final = ("Deployment", "StatefulSet", "DaemonSet")


def pending(workload: Object) -> str:
    """Describe what a workload's rollout is still waiting for, or return "" if it is complete.

    The result is also empty for a kind without rollouts. The caller checks `observedGeneration`. With the
    OnDelete strategy, which kubectl refuses to judge, pods need only be ready.
    """
    if workload.get("apiVersion", "apps/v1") != "apps/v1":
        return ""
    spec, status = workload.get("spec") or {}, workload.get("status") or {}
    match workload.get("kind"):
        case "Deployment":
            reason = _deployment(spec, status)
            return f"{reason} (the rollout is paused)" if reason and spec.get("paused") else reason
        case "StatefulSet":
            return _stateful_set(spec, status)
        case "DaemonSet":
            return _daemon_set(spec, status)
        case _:
            return ""


def _deployment(spec: Object, status: Object) -> str:
    updated = status.get("updatedReplicas", 0)
    old = status.get("replicas", 0) - updated
    return (
        _shortfall(updated, spec.get("replicas", 1), "updated")
        or (f"{old} of {old + updated} still run the old template" if old > 0 else "")
        or _shortfall(status.get("availableReplicas", 0), updated, "available")
    )


def _stateful_set(spec: Object, status: Object) -> str:
    wanted, strategy = spec.get("replicas", 1), spec.get("updateStrategy") or {}
    unready = _shortfall(status.get("readyReplicas", 0), wanted, "ready")
    if unready or strategy.get("type") == "OnDelete":
        return unready
    partition = (strategy.get("rollingUpdate") or {}).get("partition")
    if partition is not None:
        return _shortfall(status.get("updatedReplicas", 0), wanted - partition, "updated")
    revision = status.get("updateRevision")
    return "" if revision == status.get("currentRevision") else f"not all pods are at revision {revision}"


def _daemon_set(spec: Object, status: Object) -> str:
    wanted = status.get("desiredNumberScheduled", 0)
    unavailable = _shortfall(status.get("numberAvailable", 0), wanted, "available")
    if (spec.get("updateStrategy") or {}).get("type") == "OnDelete":
        return unavailable
    return _shortfall(status.get("updatedNumberScheduled", 0), wanted, "updated") or unavailable


def _shortfall(count: int, wanted: int, state: str) -> str:
    return f"{count} of {wanted} are {state}" if count < wanted else ""
