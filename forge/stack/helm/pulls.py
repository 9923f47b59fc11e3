"""Decide when a pod's failure to pull an image is worth stopping helm for.

One failed pull proves little, because a registry may answer the kubelet's next attempt. A pod that an earlier
run has left proves even less: it keeps reporting its old failure for up to five minutes after the user has
pushed the image. And a pod keeps reporting a failure during the next attempt, however long that takes, so
only its events tell a slow pull from a second failure.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence

from forge.plan.objects import Object
from praxis_frozen import Frozen

_JUST_FAILED = "ErrImagePull"
_RETRIED = (_JUST_FAILED, "ImagePullBackOff")
_NEVER_PULLED = ("ErrImageNeverPull", "InvalidImageName")
_REPEATED = re.compile(r" \(\d+ times\)$")
_RETRY_S = 20.0
"""Seconds for which an image pull must keep failing before Forge stops helm.

The kubelet's first retry comes after ten seconds.
"""


class FailedPull(Frozen):
    """A container that waits for its image. `reason` is the kubelet's, such as ImagePullBackOff."""

    pod: str
    image: str
    reason: str


class PullHistory:
    """Remembers since when each container has been failing to get its image.

    Args:
        events_of: Returns a pod's events, oldest first, as `Kube.events` does.
    """

    def __init__(self, events_of: Callable[[Object], Sequence[str]]) -> None:
        self._events_of = events_of
        self._since: dict[tuple[str, str], float] = {}

    def lasting_failure(self, pods: Iterable[Object], run_began: str, now: float) -> FailedPull | None:
        """Record the pods' image pull errors, and return one that more waiting is unlikely to fix, or None.

        Args:
            run_began: The API server's timestamp of the release's new revision.
            now: The current time, in Unix seconds.
        """
        earlier, self._since = self._since, {}
        lasting = None
        for pod in pods:
            is_new = pod["metadata"].get("creationTimestamp", "") >= run_began
            for failure in failed_pulls(pod):
                key = (pod["metadata"]["uid"], failure.image)
                is_current = is_new or failure.reason in (_JUST_FAILED, *_NEVER_PULLED)
                if key not in earlier and not is_current:
                    continue
                self._since[key] = earlier.get(key, now)
                is_certain = is_new and failure.reason in _NEVER_PULLED
                is_overdue = now - self._since[key] >= _RETRY_S
                if lasting is None and (is_certain or (is_overdue and self._has_failed_again(pod, failure))):
                    lasting = failure
        return lasting

    def _has_failed_again(self, pod: Object, failure: FailedPull) -> bool:
        """Whether the kubelet has failed to pull the image more than once, or will never pull it.

        It is also true if the pod has no events about the image, because nothing then shows a retry.
        """
        if failure.reason in _NEVER_PULLED:
            return True
        events = [line for line in self._events_of(pod) if _is_about(line, failure.image)]
        if not events:
            return True
        if events[-1].startswith(("Pulling:", "Pulled:")):
            return False
        failures = [line for line in events if line.startswith("Failed: Failed to pull")]
        return len(failures) > 1 or any(map(_REPEATED.search, failures))


def _is_about(event: str, image: str) -> bool:
    """Whether an event reports an attempt to pull *image*, or its outcome."""
    return event.startswith(("Pulling:", "Pulled:", "Failed:")) and f'image "{image}"' in event


def failed_pulls(pod: Object) -> Iterator[FailedPull]:
    """Yield each container of the pod that cannot get its image."""
    if pod["metadata"].get("deletionTimestamp"):
        return
    spec = pod.get("spec") or {}
    status = pod.get("status") or {}
    containers = (*(spec.get("initContainers") or ()), *(spec.get("containers") or ()))
    images = {container["name"]: container.get("image", "") for container in containers}
    for reported in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
        reason = ((reported.get("state") or {}).get("waiting") or {}).get("reason")
        if reason in (*_RETRIED, *_NEVER_PULLED):
            yield FailedPull(pod["metadata"]["name"], images.get(reported["name"], ""), reason)
