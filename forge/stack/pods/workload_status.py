"""Count a workload's pods as `kubectl get` does."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Verdict
from forge.plan.reports.status import WorkloadStatus


def workload_status(cluster: str, live: Object, pods: Sequence[Object], verdict: Verdict) -> WorkloadStatus:
    restarts = 0
    for pod in pods:
        status = pod.get("status") or {}
        init_containers = (pod.get("spec") or {}).get("initContainers") or ()
        sidecars = {one["name"] for one in init_containers if one.get("restartPolicy") == "Always"}
        containers = list(status.get("containerStatuses") or ())
        containers += [one for one in status.get("initContainerStatuses") or () if one["name"] in sidecars]
        restarts += sum(container.get("restartCount", 0) for container in containers)
    created = live["metadata"].get("creationTimestamp")
    created_at = datetime.fromisoformat(created).timestamp() if created else 0.0
    ready, wanted = _counts(live)
    ref = replace(ObjectRef.of(live), uid=live["metadata"].get("uid", ""))
    return WorkloadStatus(cluster, ref, verdict, ready, wanted, restarts, created_at)


def _counts(live: Object) -> tuple[int, int]:
    spec = live.get("spec") or {}
    status = live.get("status") or {}
    match live["kind"]:
        case "DaemonSet":
            return status.get("numberReady", 0), status.get("desiredNumberScheduled", 0)
        case "Job":
            return status.get("succeeded", 0), spec.get("completions") or 1
        case "Pod":
            ready = [one for one in status.get("containerStatuses") or () if one.get("ready")]
            return len(ready), len(spec.get("containers") or ())
        case _:
            return status.get("readyReplicas", 0), spec.get("replicas", 1)
