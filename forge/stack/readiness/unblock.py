"""Delete the broken old pods that keep a fix from reaching a StatefulSet.

The StatefulSet controller replaces a pod only once it is ready. A pod that crashes or cannot pull its image
would therefore keep its old template for ever.
"""

from __future__ import annotations

from contextlib import suppress

from forge import delete
from forge.errors import OperationFailed
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import Object, ObjectRef
from forge.retry import Deadline, poll_until
from forge.stack.pods.workload_fields import pod_selector
from forge.stack.readiness.old_pods import blocking_pods
from forge.stack.readiness.status_conditions import is_status_stale

_CONTROLLER_S = 30.0
"""How long the StatefulSet controller gets to notice an edit."""


class RolloutUnblocker:
    """Deletes the pods that block the rollouts of StatefulSets, each at most once for a revision.

    The controller may create a deleted pod with the old template again, so deleting more often would not end.
    """

    def __init__(self) -> None:
        self._deleted: set[tuple[str, str, str]] = set()

    @property
    def has_deleted(self) -> bool:
        return bool(self._deleted)

    def unblock(
        self, ref: ObjectRef, kube: Kube, progress: Progress, cancel: Cancel, *, has_failed: bool = False
    ) -> None:
        """Delete the blocking pods of the StatefulSet *ref*. A refused or failed request deletes nothing.

        Args:
            has_failed: As in `blocking_pods`.
        """
        blocking: list[Object] = []
        revision = ""

        def find_blocking() -> str:
            nonlocal blocking, revision
            live = kube.get(*ref.address)
            pods = kube.find("pods", ref.namespace, selector=pod_selector(live)) if live else ()
            blocking = blocking_pods(live, pods, has_failed=has_failed) if live else []
            if live is None or not blocking:
                return ""
            revision = (live.get("status") or {}).get("updateRevision", "")
            # Only the controller can tell whether an edit has changed the pods' template.
            return "the controller has not seen the edit" if is_status_stale(live) else ""

        # The wait for the StatefulSet reports it if it stays unready.
        with suppress(OperationFailed):
            if poll_until(find_blocking, Deadline(cancel, _CONTROLLER_S)):
                return
            doomed = []
            for pod in blocking:
                name = pod["metadata"]["name"]
                if (ref.namespace, name, revision) not in self._deleted:
                    progress(f"deleting pod {name}, which blocks the rollout of {ref}")
                    doomed.append(ObjectRef("v1", "Pod", ref.namespace, name, pod["metadata"]["uid"]))
            if doomed:
                delete.broken_pods(doomed, kube, cancel)
                self._deleted.update((pod.namespace, pod.name, revision) for pod in doomed)
