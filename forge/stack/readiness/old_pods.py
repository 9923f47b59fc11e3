"""Explain why a rollout keeps a workload's old pods, and find the broken pods that block one."""

from __future__ import annotations

from collections.abc import Iterable

from forge.plan.objects import Object
from forge.stack.pods import in_place
from forge.stack.readiness.conditions import current_pods


def why_pods_stay(workload: Object) -> str:
    """Describe the setting that keeps a workload's old pods through a rollout, or return ""."""
    strategy = workload["spec"].get("updateStrategy") or {}
    if workload["spec"].get("paused"):
        return "it is paused"
    if strategy.get("type") == "OnDelete":
        return "its update strategy is OnDelete"
    if (strategy.get("rollingUpdate") or {}).get("partition"):
        return "its update strategy has a partition"
    return ""


def blocking_pods(stateful_set: Object, pods: Iterable[Object], *, has_failed: bool) -> list[Object]:
    """Return the broken pods of older revisions, for which a StatefulSet's rollout would wait for ever.

    Args:
        has_failed: True if the StatefulSet's last restart failed. A pod that has crashed then counts as
            broken even while it looks ready.
    """
    if why_pods_stay(stateful_set):
        return []
    own = [pod for pod in pods if _is_owned(pod, stateful_set)]
    current = current_pods(stateful_set, (), own)
    return [pod for pod in own if pod not in current and _is_broken(pod, has_failed=has_failed)]


def _is_owned(pod: Object, workload: Object) -> bool:
    owners = pod["metadata"].get("ownerReferences") or ()
    return any(owner["uid"] == workload["metadata"]["uid"] for owner in owners)


def _is_broken(pod: Object, *, has_failed: bool) -> bool:
    if pod["metadata"].get("deletionTimestamp"):
        return False
    statuses = pod["status"].get("containerStatuses") or ()
    if has_failed and any(in_place.crashes(pod, status) > 0 for status in statuses):
        return True
    return not statuses or not all(status.get("ready") for status in statuses)
