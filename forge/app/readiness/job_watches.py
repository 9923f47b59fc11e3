"""Watch the Jobs of a lab's clusters for the length of a run.

With `ttlSecondsAfterFinished: 0`, a Job is deleted within milliseconds of its end, perhaps while another step
runs. No polling would see how it ended, so a thread for each cluster writes every change to the `JobHistory`.
In an existing cluster, it watches only the namespaces that the lab uses.
"""

import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from forge.app.adapters import namespaces
from forge.errors import ForgeError, OperationFailed
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.resources import Driver
from forge.state.model import State
from forge.threads import in_background

_RETRY_S = 1.0


class JobWatches:
    """Runs the threads that watch Jobs during one run.

    Args:
        state: A function that returns the lab's present state.
    """

    def __init__(self, lab: LabAdapters, state: Callable[[], State]) -> None:
        self._lab = lab
        self._state = state
        self._watched: dict[str, set[str]] = {}
        self._closed = threading.Event()
        self._lock = threading.Lock()

    def follow(self, cluster: str) -> None:
        """Start watching the Jobs in each of the cluster's namespaces that is not watched yet."""
        # An embedded cluster has no Jobs.
        if self._lab.clusters.driver(cluster) is Driver.EMBEDDED:
            return
        with self._lock:
            watched = self._watched.setdefault(cluster, set())
            for namespace in set(namespaces(self._lab, self._state(), cluster)) - watched:
                watched.add(namespace)
                in_background(partial(self._watch, cluster, namespace), "jobs")

    def close(self) -> None:
        """Stop the watches, and save each cluster's Job history.

        Nothing is written afterwards, and the threads end within seconds.
        """
        with self._lock:
            self._closed.set()
            for cluster in self._watched:
                self._save(cluster)
                self._lab.job_history(cluster).end_run()

    def _watch(self, cluster: str, namespace: str) -> None:
        while not self._closed.is_set():
            try:
                for job in self._lab.kube(cluster).job_changes(namespace, self._closed):
                    with self._lock:
                        if self._closed.is_set():
                            return
                        self._lab.job_history(cluster).note(job)
                        self._save(cluster)
            except ForgeError as error:
                # A permanent error, such as a missing RBAC permission, ends this watch. The readiness waits
                # still poll the Jobs and read their Events.
                if not (isinstance(error, OperationFailed) and error.is_transient):
                    return
            self._closed.wait(_RETRY_S)

    def _save(self, cluster: str) -> None:
        # If the history cannot be saved, the next run only reports the Job's outcome as unknown.
        with suppress(OSError):
            self._lab.job_history(cluster).save()
