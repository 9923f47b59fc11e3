"""List and watch the pods of all of a lab's clusters, including clusters that start later."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from threading import Thread, main_thread

from forge.app.adapters import Adapters, namespaces
from forge.app.lab import LocatedLab
from forge.errors import ForgeError
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.objects import Object
from forge.plan.values import Owner, RecordPhase
from forge.state.model import State

POLL_S = 1.0

type PodCallback = Callable[[Kube, str, Object, bool], None]
"""A callback that receives a cluster's client and name, a pod, and whether the pod was deleted."""


def running_clusters(state: State) -> list[str]:
    names = []
    for key, record in state.resources.items():
        if key.traits.is_cluster and record.phase is RecordPhase.CREATED and not record.stopped:
            names.append(key.name)
    return names if state.suspension is None else []


def states(lab: LocatedLab, cancel: Cancel, pause_s: float = POLL_S) -> Iterator[State]:
    """Read and yield the lab's recorded state every *pause_s* seconds, until cancelled.

    While the lab is down, the state is empty. A read that fails is skipped.
    """
    while not cancel.is_set():
        with suppress(ForgeError):
            yield lab.store.read() or State(Owner("", ""))
        cancel.wait(pause_s)


def start_thread(call: Callable[[], None]) -> Thread:
    def run() -> None:
        try:
            call()
        except RuntimeError:
            # While the interpreter exits, starting another thread raises RuntimeError. That is not worth a
            # traceback.
            if main_thread().is_alive():
                raise

    thread = Thread(target=run, daemon=True)
    thread.start()
    return thread


def watch_pods(lab: LocatedLab, on_pod: PodCallback, cancel: Cancel) -> None:
    """Call *on_pod* for each pod in the lab's running clusters and for each change to it, until cancelled.

    In a cluster that Forge did not create, only the lab's namespaces are watched. After a lost connection,
    pods are reported again.
    """
    watches: dict[tuple[str, str], Thread] = {}
    known: dict[tuple[str, str], dict[str, Object]] = {}

    def watch(adapters: Adapters, cluster: str, namespace: str) -> None:
        pods = known.setdefault((cluster, namespace), {})
        # The cluster may be down, or in the middle of being replaced. The loop below starts this watch again.
        with suppress(ForgeError, OSError):
            kube = adapters.kube(cluster)
            # A new watch sends no event for pods that were deleted while the connection was lost.
            if pods:
                present = {pod["metadata"]["uid"] for pod in kube.select("pods", namespace)}
                for uid in pods.keys() - present:
                    on_pod(kube, cluster, pods.pop(uid), True)  # noqa: FBT003 - a callback
            for pod, is_gone in kube.pod_changes(namespace):
                if cancel.is_set():
                    return
                pods[pod["metadata"]["uid"]] = pod
                if is_gone:
                    del pods[pod["metadata"]["uid"]]
                on_pod(kube, cluster, pod, is_gone)
        cancel.wait(POLL_S)

    for state in states(lab, cancel):
        adapters = Adapters(lab, state.runtime, state.owner)
        for cluster in running_clusters(state):
            with suppress(ForgeError, OSError):
                for namespace in namespaces(adapters, state, cluster):
                    place = (cluster, namespace)
                    if place not in watches or not watches[place].is_alive():
                        watches[place] = start_thread(partial(watch, adapters, cluster, namespace))
