"""Delete the broken old pods that keep a fix from reaching a StatefulSet, or say how to delete them.

With `OrderedReady`, the controller replaces no pod while one is unready. A pod that crashes or cannot pull
its image would therefore keep its old template for ever.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

from forge import delete
from forge.errors import ForgeError, OperationFailed
from forge.notes import WarningNote
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import Object, ObjectRef
from forge.retry import Deadline, poll_until
from forge.stack.pods.workload_fields import pod_selector
from forge.stack.readiness.old_pods import StatefulRollout
from forge.stack.readiness.status_conditions import is_status_stale

_CONTROLLER_S = 30.0
"""How long the StatefulSet controller gets to notice an edit."""


class RolloutUnblocker:
    """Deletes the pods that block the rollouts of StatefulSets, each at most once for a revision.

    The controller may create a deleted pod with the old template again, so deleting more often would not end.

    Args:
        crashing_before: The result of `crashing_pods` before the run changed anything.
    """

    def __init__(self, cluster: str, crashing_before: Mapping[str, str], now: Callable[[], float]) -> None:
        self._cluster = cluster
        self._now = now
        self._crashing_before = crashing_before
        self._deleted: set[tuple[str, str, str]] = set()
        self._kept: set[str] = set()

    @property
    def has_deleted(self) -> bool:
        return bool(self._deleted)

    def unblock(
        self, ref: ObjectRef, kube: Kube, progress: Progress, cancel: Cancel
    ) -> StatefulRollout | None:
        """Delete the pods of the StatefulSet *ref* that may be deleted now, and return its rollout.

        Returns None if the rollout cannot be read. A refused or failed request deletes nothing.
        """
        rollout = None

        def read() -> str:
            nonlocal rollout
            live = kube.get(*ref.address)
            rollout = _rollout_of(live, kube, self._now()) if live else None
            if live is None or rollout is None or not is_status_stale(live):
                return ""
            # Only the controller can tell whether an edit has changed the pods' template.
            has_unready, rollout = bool(rollout.unready_pods()), None
            return "the controller has not seen the edit" if has_unready else ""

        # The wait for the StatefulSet reports it if it stays unready.
        with suppress(OperationFailed):
            poll_until(read, Deadline(cancel, _CONTROLLER_S))
            if rollout is None:
                return None
            self._name_kept_pods(rollout, ref, progress)
            revision = rollout.revision
            doomed = []
            for pod in rollout.to_delete(self._crashing_before):
                name = pod["metadata"]["name"]
                if (ref.namespace, name, revision) not in self._deleted:
                    progress(WarningNote(f"deleting pod {name}, which blocks the rollout of {ref}"))
                    doomed.append(ObjectRef("v1", "Pod", ref.namespace, name, pod["metadata"]["uid"]))
            if doomed:
                delete.broken_pods(doomed, kube, cancel)
                self._deleted.update((pod.namespace, pod.name, revision) for pod in doomed)
                read()
        return rollout

    def _name_kept_pods(self, rollout: StatefulRollout, ref: ObjectRef, progress: Progress) -> None:
        """Print the command that deletes the running pods which hold up the rollout, once for each pod."""
        pods = [pod for pod in rollout.kept_old_pods() if pod["metadata"]["uid"] not in self._kept]
        if not pods:
            return
        self._kept.update(pod["metadata"]["uid"] for pod in pods)
        # With `Parallel`, the controller of Kubernetes 1.37 deletes them itself, so they may not be kept.
        state = "may wait for" if rollout.is_parallel else "waits for"
        advice = _how_to_delete(pods, ref, self._cluster)
        progress(WarningNote(f"the rollout of {ref} {state} unready old pods that run; {advice}"))


def crashing_pods(stateful_set: Object, kube: Kube, now: float) -> dict[str, str]:
    """Map the UID of each of a StatefulSet's crashing pods to the StatefulSet's present revision."""
    with suppress(OperationFailed):  # no pod is then deleted for its crashes
        return _rollout_of(stateful_set, kube, now).crashing()
    return {}


def stuck_rollout_hint(objects: Iterable[Object], kube: Kube, cluster: str, now: float) -> str:
    """Return the hint for a failed wait on a StatefulSet whose rollout is stuck behind old pods, or ""."""
    for live in objects:
        if (live["apiVersion"], live["kind"]) != ("apps/v1", "StatefulSet") or is_status_stale(live):
            continue
        with suppress(ForgeError):
            rollout = _rollout_of(live, kube, now)
            if rollout.unready_old_pods() and not rollout.has_broken_new_pod():
                return _advice(rollout, ObjectRef.of(live), cluster)
    return ""


def _advice(rollout: StatefulRollout, ref: ObjectRef, cluster: str) -> str:
    old = rollout.unready_old_pods()
    steps = [f"the rollout of {ref} is stuck, with unready pods of the old template"]
    for pod in rollout.unready_new_pods()[:1]:
        steps.append(f"first check pod {pod['metadata']['name']}, which has the new one and is unready too")
    for pod in rollout.starting_old_pods()[:1]:
        steps.append(f"if pod {pod['metadata']['name']} is only slow to start, wait and run `up` again")
    if rollout.would_stay_old(old[0]):
        steps.append("set its updateStrategy.rollingUpdate.partition to 0, or deleted pods return unchanged")
    return "; ".join([*steps, _how_to_delete(old, ref, cluster)])


def _how_to_delete(pods: Iterable[Object], ref: ObjectRef, cluster: str) -> str:
    names = " ".join(pod["metadata"]["name"] for pod in pods)
    return (
        "if the old pods may lose what they hold in memory and in an emptyDir, run "
        f"`praxis-forge cluster kubectl {cluster} -- delete pod {names} --namespace {ref.namespace}`"
    )


def _rollout_of(stateful_set: Object, kube: Kube, now: float) -> StatefulRollout:
    namespace = stateful_set["metadata"]["namespace"]
    pods = kube.find("pods", namespace, selector=pod_selector(stateful_set))
    return StatefulRollout(stateful_set, pods, now)
