"""Explain why a rollout keeps a workload's old pods, and decide which of them Forge may delete. No I/O.

An unready pod may be a working member of a store that only misses a peer, and its `emptyDir` goes with it. So
Forge never deletes a pod in which a container runs. Of the others, it deletes one that has never been ready,
or that was already crashing before the run.
"""

from collections.abc import Iterable, Mapping

from forge.plan.objects import Object
from forge.plan.readiness.states import MIN_UPTIME_S, Cause, Program, Verdict, judge
from forge.plan.values import Phase
from forge.stack.pods.pod_states import pod_states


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


class StatefulRollout:
    """A StatefulSet and its pods at the Unix time *now*. Its controller must have seen the latest edit.

    Attributes:
        pods: The pods that are not terminating, by ordinal.
        old: Those of an earlier revision, unless the update strategy keeps them on purpose.
    """

    def __init__(self, stateful_set: Object, pods: Iterable[Object], now: float) -> None:
        self._spec = stateful_set["spec"]
        self._now = now
        self.is_parallel = self._spec.get("podManagementPolicy") == "Parallel"
        self.revision = (stateful_set.get("status") or {}).get("updateRevision", "")
        own = sorted((pod for pod in pods if _is_owned(pod, stateful_set)), key=_ordinal)
        self.pods = [pod for pod in own if not pod["metadata"].get("deletionTimestamp")]
        self._is_one_terminating = len(self.pods) < len(own)
        self._is_one_missing = len(own) < self._spec.get("replicas", 1)
        self._new = [pod for pod in self.pods if _revision(pod) == self.revision]
        is_rolling = bool(self.revision) and not why_pods_stay(stateful_set)
        self.old = [pod for pod in self.pods if is_rolling and pod not in self._new]

    def crashing(self) -> dict[str, str]:
        """Map the UID of each pod that is down, or between two crashes, to the StatefulSet's revision."""
        return {_uid(pod): self.revision for pod in self.pods if self._is_crashing(pod)}

    def unready_pods(self) -> list[Object]:
        return [pod for pod in self.pods if not _is_ready(pod) or self._is_crashing(pod)]

    def unready_old_pods(self) -> list[Object]:
        return [pod for pod in self.unready_pods() if pod in self.old]

    def unready_new_pods(self) -> list[Object]:
        return [pod for pod in self.unready_pods() if pod in self._new]

    def starting_old_pods(self) -> list[Object]:
        """Return the old pods that may only be slow to start. The controller replaces them once ready."""
        begun = [pod for pod in self.old if _was_never_ready(pod) and _has_begun(pod)]
        return [pod for pod in begun if not _has_failed_container(pod)]

    def kept_old_pods(self) -> list[Object]:
        """Return the unready old pods that hold up the rollout, and that Forge leaves to the user."""
        return [pod for pod in self.unready_old_pods() if _runs(pod) or pod in self.starting_old_pods()]

    def to_delete(self, crashing_before: Mapping[str, str]) -> list[Object]:
        """Return the old pods that Forge may delete now.

        Args:
            crashing_before: The result of `crashing` before the run changed anything.
        """
        never_ready = [pod for pod in self.old if _was_never_ready(pod)]
        if never_ready:
            return [pod for pod in never_ready if pod not in self.kept_old_pods()]
        pod = self._next_in_turn()
        if pod is None or _runs(pod) or not _keeps_exiting(pod):
            return []
        if not self._was_crashing(pod, crashing_before):
            return []
        return [pod] if self._has_settled() and all(map(self._works, self._new)) else []

    def awaits_repair(self, crashing_before: Mapping[str, str]) -> bool:
        """Whether broken old pods remain that Forge or the controller will replace when their turn comes."""
        if self.has_broken_new_pod():
            return False
        waiting = self.unready_old_pods()
        if self.is_parallel:
            return bool(waiting)
        if not waiting or (_runs(waiting[0]) and _has_failed_container(waiting[0])):
            return False
        return _was_never_ready(waiting[0]) or self._was_crashing(waiting[0], crashing_before)

    def has_broken_new_pod(self) -> bool:
        for pod in self.unready_new_pods():
            has_crashed = any(one.restarts > 0 for one in pod_states(pod))
            if has_crashed or self._verdict(pod).cause >= Cause.BLOCKED:
                return True
        return False

    def would_stay_old(self, pod: Object) -> bool:
        """Whether the controller would create this pod with the old template again, if it were deleted.

        It does so for the lowest ordinals if `updateStrategy` has a `type` and no `rollingUpdate`.
        """
        strategy = self._spec.get("updateStrategy") or {}
        is_bare = "type" in strategy and strategy.get("rollingUpdate") is None
        return is_bare and any(_ordinal(other) > _ordinal(pod) for other in self.old)

    def _was_crashing(self, pod: Object, crashing_before: Mapping[str, str]) -> bool:
        """Whether an old pod was crashing before the run, in a way that its deletion may fix."""
        if _uid(pod) not in crashing_before or self.would_stay_old(pod):
            return False
        # An earlier edit may have crashed it by breaking a peer, and no pod shows yet that this edit is good.
        was_old_before = _revision(pod) != crashing_before[_uid(pod)]
        return not (was_old_before and self._is_one_missing and not self._new)

    def _next_in_turn(self) -> Object | None:
        """Return the old pod that the controller is waiting for, if any.

        With `OrderedReady`, it would not create a deleted pod again while an earlier one is unready.
        """
        if self.is_parallel:
            return self.old[-1] if self.old else None
        first_ordinal = (self._spec.get("ordinals") or {}).get("start", 0)
        for ordinal, pod in enumerate(self.pods, first_ordinal):
            if _ordinal(pod) != ordinal:
                return None
            if not self._works(pod):
                return pod if pod in self.old else None
        return None

    def _has_settled(self) -> bool:
        """Return True if no pod is terminating and, in a Parallel StatefulSet, no pod is missing."""
        return not self._is_one_terminating and not (self.is_parallel and self._is_one_missing)

    def _works(self, pod: Object) -> bool:
        # Without a probe, a pod counts as ready between its crashes. So it must also have stayed up.
        return _is_ready(pod) and self._verdict(pod).cause is Cause.NONE

    def _is_crashing(self, pod: Object) -> bool:
        restarted_at = [one.started_at for one in pod_states(pod) if one.restarts > 0]
        return self._verdict(pod).is_down or any(self._now - at < MIN_UPTIME_S for at in restarted_at)

    def _verdict(self, pod: Object) -> Verdict:
        return judge(Program(pod_states(pod)), self._now, MIN_UPTIME_S, crashes_since=0.0)


def _was_never_ready(pod: Object) -> bool:
    """Whether a pod's `Ready` condition has been false ever since its kubelet first reported it.

    That first report also sets `startTime`, and each change of the condition moves `lastTransitionTime`.
    Both survive restarts of the containers, the kubelet and the node.
    """
    ready = _ready_condition(pod)
    if not ready:
        return not any(one.get("ready") for one in pod["status"].get("containerStatuses") or ())
    started = pod["status"].get("startTime") or pod["metadata"]["creationTimestamp"]
    changed = ready.get("lastTransitionTime")
    return ready["status"] == "False" and bool(changed) and changed <= started


def _keeps_exiting(pod: Object) -> bool:
    """Whether one of a pod's containers is down now, after several restarts."""
    down = [one for one in pod_states(pod) if one.phase in (Phase.STARTING, Phase.BROKEN)]
    return any(one.restarts >= one.max_restarts for one in down)


def _runs(pod: Object) -> bool:
    status = pod["status"]
    containers = (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ()))
    return any(map(_is_running, containers))


def _has_begun(pod: Object) -> bool:
    """Whether a container runs, or an init container has completed and the next has yet to start."""
    inits = pod["status"].get("initContainerStatuses") or ()
    return _runs(pod) or any("terminated" in (one.get("state") or {}) for one in inits)


def _is_running(container_status: Object) -> bool:
    return "running" in (container_status.get("state") or {})


def _has_failed_container(pod: Object) -> bool:
    return any(one.phase in (Phase.STARTING, Phase.BROKEN) or one.is_blocked for one in pod_states(pod))


def _is_ready(pod: Object) -> bool:
    return _ready_condition(pod).get("status") == "True"


def _ready_condition(pod: Object) -> Object:
    return next((one for one in pod["status"].get("conditions") or () if one["type"] == "Ready"), {})


def _is_owned(pod: Object, workload: Object) -> bool:
    owners = pod["metadata"].get("ownerReferences") or ()
    return any(owner["uid"] == workload["metadata"]["uid"] for owner in owners)


def _ordinal(pod: Object) -> int:
    """Return the number at the end of a pod's name or, as the controller does, -1 if there is none."""
    suffix = pod["metadata"]["name"].rpartition("-")[2]
    return int(suffix) if suffix.isdigit() else -1


def _revision(pod: Object) -> str:
    return str((pod["metadata"].get("labels") or {}).get("controller-revision-hash", ""))


def _uid(pod: Object) -> str:
    return str(pod["metadata"]["uid"])
