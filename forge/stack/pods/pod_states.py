"""Describe the containers of a pod for `readiness.judge`, from what its kubelet reports."""

import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from datetime import datetime

from forge.plan.objects import Object
from forge.plan.readiness.states import ContainerState, Probe
from forge.plan.values import EndedRun, Phase
from forge.stack.pods import in_place

_BLOCKED = "CreateContainerConfigError"
_CANNOT_START = frozenset(
    {
        *("ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull", "InvalidImageName"),
        *("CreateContainerError", "RunContainerError", "StartError"),
    }
)
_TRANSIENT = re.compile(
    r"failed to sync \w+ cache|context deadline exceeded|is reserved for|QPS exceeded|TLS handshake timeout"
)
"""Matches the errors that a busy node reports, and that the kubelet's next attempt usually clears."""
_MAX_RESTARTS = 2
"""The number of restarts after which a pod's container that is down again counts as a crash loop.

It is low, because each restart adds ten seconds or more of back-off.
"""


def pod_states(pod: Object, builds: Mapping[str, Collection[str]] | None = None) -> list[ContainerState]:
    """Convert the status of a pod's containers into input for `readiness.judge`.

    The list ends at the first init container that has not completed, other than a sidecar. It has a single
    entry for the whole pod if the pod has failed without a failed container, reports no containers, or is
    being restarted in place.

    Args:
        builds: For each container whose image the lab builds, by name, the image ids that count as current.
    """
    name, spec, status = pod["metadata"]["name"], pod.get("spec") or {}, pod.get("status") or {}
    if reason := in_place.pending(pod):
        return [ContainerState(Phase.PRESENT, name, reason)]
    policy = spec.get("restartPolicy", "Always")
    declared = {one["name"]: one for one in (*spec.get("initContainers", ()), *spec.get("containers", ()))}

    def state_of(reported: Object, policy: str) -> ContainerState:
        state = _container_state(pod, declared.get(reported["name"], {}), reported, policy)
        return replace(state, builds=(builds or {}).get(reported["name"], ()))

    states = []
    for reported in status.get("initContainerStatuses") or ():
        is_sidecar = declared.get(reported["name"], {}).get("restartPolicy") == "Always"
        states.append(state_of(reported, "Always" if is_sidecar else policy.replace("Always", "OnFailure")))
        # The later containers cannot start until this init container has completed, so their states say
        # nothing.
        if not is_sidecar and states[-1].phase is not Phase.COMPLETED:
            return states
    states += [state_of(reported, policy) for reported in status.get("containerStatuses") or ()]
    # A pod can fail as a whole without a failed container, as when it is evicted.
    if status.get("phase") == "Failed" and not any(state.phase is Phase.FAILED for state in states):
        return [ContainerState(Phase.FAILED, name, status.get("reason") or "it has failed")]
    return states or [_without_containers(name, status)]


def has_probe(container: Object) -> bool:
    return bool(container.get("readinessProbe") or container.get("startupProbe"))


def _container_state(pod: Object, container: Object, reported: Object, policy: str) -> ContainerState:
    """Convert the kubelet's status of one container into a `ContainerState`."""
    state = reported.get("state") or {}
    waiting = state.get("waiting") or {}
    ended = state.get("terminated") or (reported.get("lastState") or {}).get("terminated") or {}
    # After a restart of the node, the kubelet reports its containers as terminated with the reason Unknown.
    # That is no crash of the program.
    was_interrupted = "Unknown" in ended.get("reason", "")
    common = ContainerState(
        Phase.PRESENT,
        pod["metadata"]["name"],
        waiting.get("reason", ""),
        started_at=_seconds((state.get("running") or ended).get("startedAt")),
        restarts=0 if was_interrupted else in_place.crashes(pod, reported),
        max_restarts=_MAX_RESTARTS,
        exit_code=ended.get("exitCode"),
        image_id=reported.get("imageID", ""),
        ended_runs=_last_run(ended),
        id=reported.get("containerID", "").rpartition("/")[2],
    )
    if "running" in state:
        if not reported.get("ready"):
            detail = f"container {reported['name']} is not ready"
            return replace(common, phase=Phase.RUNNING, probe=Probe.PENDING, detail=detail)
        return replace(
            common, phase=Phase.RUNNING, probe=Probe.PASSED if has_probe(container) else Probe.NONE
        )
    is_down = "terminated" in state or waiting.get("reason") == "CrashLoopBackOff"
    problem = ended if is_down else waiting
    reason, message = problem.get("reason", ""), problem.get("message", "")
    if reason in (*_CANNOT_START, _BLOCKED) and not _TRANSIENT.search(message):
        phase = Phase.PRESENT if reason == _BLOCKED else Phase.BROKEN
        detail = f"{reason}: {message}".rstrip(": ")
        return replace(common, phase=phase, detail=detail, is_blocked=reason == _BLOCKED)
    if not is_down or was_interrupted:
        return replace(common, detail=common.detail or "starting")
    if policy != "Always" and common.exit_code == 0:
        return replace(common, phase=Phase.COMPLETED)
    return replace(common, phase=Phase.FAILED if policy == "Never" else Phase.STARTING)


def _last_run(terminated: Object) -> tuple[EndedRun, ...]:
    started_at = _seconds(terminated.get("startedAt"))
    finished_at = _seconds(terminated.get("finishedAt"))
    return (EndedRun(started_at, finished_at - started_at),) if started_at and finished_at else ()


def _without_containers(name: str, status: Object) -> ContainerState:
    """Describe a pod that lists no containers, by its conditions. A virtual node may report only those."""
    for condition in status.get("conditions") or ():
        if (condition.get("type"), condition.get("status")) == ("Ready", "True"):
            return ContainerState(Phase.RUNNING, name, probe=Probe.PASSED)
        if (condition.get("type"), condition.get("status")) == ("PodScheduled", "False"):
            reason = f"it is not scheduled: {condition.get('message', '')}".rstrip(": ")
            return ContainerState(Phase.PRESENT, name, reason)
    return ContainerState(Phase.PRESENT, name, "its containers have yet to be created")


def _seconds(timestamp: str | None) -> float:
    """Convert a Kubernetes timestamp to Unix seconds, or return 0 if there is none.

    One second is added, because Kubernetes cuts off the fraction.
    """
    return datetime.fromisoformat(timestamp).timestamp() + 1 if timestamp else 0.0
