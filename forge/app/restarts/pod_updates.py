"""Apply a live update to running pods without a rollout, by a reload or by restarting containers."""

import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial

from forge.app.restarts.live_updates import LiveUpdates
from forge.app.restarts.observed_workload import UNKNOWN_DIGEST, ObservedWorkload, save_digests
from forge.app.restarts.reloads import ReloadTarget
from forge.app.workloads import unless_refused
from forge.host.clusters.input_digests import InputDigests
from forge.plan.interfaces.containers import Container
from forge.plan.interfaces.kube import Kube
from forge.plan.restarts.planning import RestartKind, choose_restart
from forge.stack.pods import in_place
from forge.stack.pods.pod_inputs import IMAGE, PodInput, short_reference
from forge.stack.readiness.pod_status import pods_of


class PodUpdates:
    """Applies live updates to one cluster's pods, by a reload or by restarting containers in place.

    Args:
        lock: The lock that guards *store*. The caller holds it during `restart_in_place`.
        image_ids: The current ID of each image, by name. The caller keeps it up to date.
        pushed: The images that pods pull from a registry. The caller keeps it up to date.

    Attributes:
        copied: The containers into which this run has copied a live update's files.
        on_terminating: Called with the old containers that a restart in place ends.
    """

    def __init__(
        self,
        store: InputDigests,
        lock: threading.Lock,
        live_updates: LiveUpdates,
        image_ids: Mapping[str, str],
        pushed: Collection[str],
    ) -> None:
        self._store = store
        self._lock = lock
        self._live_updates = live_updates
        self._image_ids = image_ids
        self._pushed = pushed
        self.copied: set[Container] = set()
        self.on_terminating: Callable[[list[Container]], None] = lambda _: None

    def reload_targets(
        self, kube: Kube, workloads: Iterable[ObservedWorkload], reference: str
    ) -> Iterator[ReloadTarget]:
        image = PodInput(IMAGE, short_reference(reference))
        for workload in workloads:
            signals = self._live_updates.reload_signals(workload.user, reference)
            if signals is None or image not in workload.current or workload.changed:
                continue
            containers = in_place.reloadable_containers(
                workload.live, pods_of(kube, workload.live), image.name
            )
            if containers and image.name not in self._pushed:
                mark = partial(self._mark_outdated, workload, image)
                yield ReloadTarget(workload.user, containers, signals, mark)

    def _mark_outdated(self, workload: ObservedWorkload, image: PodInput, _paths: list[str]) -> None:
        with self._lock:
            save_digests(
                self._store,
                workload.uid,
                {**self._store.get(workload.uid), image.id: UNKNOWN_DIGEST},
                rolling=True,
            )

    def choose(self, kube: Kube, workload: ObservedWorkload) -> RestartKind:
        changed = workload.changed
        return choose_restart(
            is_live_update=all(map(self._is_live_update, changed)),
            can_reload=any(self._live_updates.can_reload(workload.user, one.name) for one in changed),
            has_copy=bool(self.copied) and self._has_copy(kube, workload),
        )

    def _has_copy(self, kube: Kube, workload: ObservedWorkload) -> bool:
        """Whether all of a workload's containers have received the live update's files.

        A container that has started since the copy may have the earlier image.
        """
        pods = pods_of(kube, workload.live)
        for one in workload.changed:
            containers = in_place.reloadable_containers(workload.live, pods, one.name)
            if not containers or not containers <= self.copied:
                return False
        return True

    def restart_in_place(self, kube: Kube, workload: ObservedWorkload) -> bool:
        """Restart a workload's containers with the new image by patching its pods, instead of replacing them.

        Return False if the pods cannot be patched in this way, or if the API server refuses a patch.
        """
        image_ids = {one.name: self._image_ids[one.name] for one in workload.changed}
        patches = in_place.pod_patches(workload.live, pods_of(kube, workload.live), image_ids)
        if patches is None:
            return False
        # If the run is interrupted while only some pods are patched, they run different images. The unknown
        # digest makes the next run restart them, whichever image it then has.
        unknown = {one.id: UNKNOWN_DIGEST for one in workload.changed}
        save_digests(self._store, workload.uid, {**workload.started, **unknown}, rolling=True)
        outgoing = []
        for name, patch in patches.items():
            pod = unless_refused(partial(kube.patch, "v1", "Pod", workload.namespace, name, patch))
            if pod is None:
                return False
            outgoing += in_place.outgoing_containers(pod)
        self.on_terminating(outgoing)
        return True

    def _is_live_update(self, one: PodInput) -> bool:
        is_on_nodes = one.kind == IMAGE and one.name not in self._pushed
        return is_on_nodes and self._live_updates.is_live_update(one.name, self._image_ids.get(one.name, ""))
