"""Detect and restart the workloads of one cluster whose start-up inputs have changed."""

import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import UTC, datetime
from functools import cache

from forge.app.lab import now
from forge.app.restarts.live_updates import LiveUpdates
from forge.app.restarts.made_workloads import MadeWorkloads
from forge.app.restarts.observed_workload import ObservedWorkload, as_user, save_digests
from forge.app.restarts.once_ready import OnceReady
from forge.app.restarts.pod_updates import PodUpdates
from forge.app.restarts.reloads import ReloadTarget
from forge.app.restarts.unrestarted import UnrestartedObjects
from forge.app.workloads import unless_refused, workloads_of
from forge.errors import OperationFailed
from forge.host.clusters.input_digests import InputDigests
from forge.plan.interfaces.containers import Container
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Cause, judge
from forge.plan.restarts.planning import RestartKind, RestartTrigger
from forge.plan.values import Key, Recorded
from forge.stack.objects.drift import is_foreign_ref
from forge.stack.pods import in_place
from forge.stack.pods.in_place import RESTARTED_AT
from forge.stack.pods.pod_inputs import IMAGE, PodInput, pod_inputs, short_reference
from forge.stack.pods.pod_states import has_probe
from forge.stack.pods.workload_fields import pod_selector
from forge.stack.readiness.objects import program_of
from forge.stack.readiness.unblock import RolloutUnblocker, crashing_pods


class WorkloadRestarts:
    """Compares the inputs of a cluster's workloads with stored digests, and restarts those that differ.

    Args:
        built: The images that the lab builds.

    Attributes:
        updated: Maps each workload that this run has updated, such as `deployment/web`, to `reloaded` or
            `restarted`.
        changed_at: By UID, the Unix time at which this run created, edited or restarted a workload.
        crashing_pods: By UID, the StatefulSets' pods that were crashing before the run.
    """

    def __init__(
        self, cluster: str, store: InputDigests, live_updates: LiveUpdates, built: Collection[str] = ()
    ) -> None:
        self._built = set(map(short_reference, built))
        self._unrestarted = UnrestartedObjects(store, lambda name: self._image_ids.get(self._in_engine(name)))
        self._store = store
        self._live_updates = live_updates
        self._image_ids: dict[str, str] = {}
        self._pushed: dict[str, str] = {}
        """The local name of each image that is pushed to a registry, by its local and its pushed name."""
        self._observed: dict[tuple[str, ...], ObservedWorkload] = {}
        """The workloads as they were before the run, keyed by (apiVersion, kind, namespace, name)."""
        self._readers: dict[tuple[str, str], dict[Key, None]] = {}
        """The steps whose workloads use each image, ConfigMap or Secret, keyed by its (kind, name)."""
        self._rolling: dict[Key, set[str]] = {}
        """By step, the UIDs of the workloads that must become ready again."""
        self._starting: dict[Key, set[str]] = {}
        """By step, the UIDs of the new workloads that were restarted before they had become ready."""
        self._unprobed_builds: set[str] = set()
        self.changed_at: dict[str, float] = {}
        self.crashing_pods: dict[str, str] = {}
        self.unblocker = RolloutUnblocker(cluster, self.crashing_pods, time.time)
        self.made = MadeWorkloads(store)
        self.once_ready = OnceReady(store)
        self._with_new_image: list[ObservedWorkload] = []
        self.has_restarted_in_place = False
        self.updated: dict[str, str] = {}
        self._lock = threading.Lock()
        self.pod_updates = PodUpdates(store, self._lock, live_updates, self._image_ids, self._pushed)

    def set_image(self, reference: str, image_id: str) -> None:
        """Record the ID of the image that a new pod would get for this image reference."""
        if image_id:
            self._image_ids[short_reference(reference)] = image_id

    def set_pushed(self, reference: str, destination: str) -> None:
        """Record that the image *reference* is pushed to a registry, from which pods pull *destination*."""
        for name in (reference, destination):
            self._pushed[short_reference(name)] = short_reference(reference)

    def _in_engine(self, reference: str) -> str:
        name = short_reference(reference)
        return self._pushed.get(name, name)

    def observe(self, kube: Kube, records: Iterable[Recorded]) -> list[RestartTrigger]:
        """Read the steps' workloads, and return a restart trigger for each image or config that they use.

        Each trigger says whether that input has changed; nothing is restarted here. The records are in apply
        order. A workload that several steps write belongs to the last.
        """
        records = tuple(records)
        self._observed = {one.ref.address: one for one in self._read(kube, records)}
        if self._image_ids:
            self._unrestarted.observe(kube, records)
        triggers = []
        for workload in self._observed.values():
            step, name = workload.step.key, str(workload)
            if workload.kind == "StatefulSet":
                self.crashing_pods.update(crashing_pods(workload.live, kube, time.time()))
            if workload.is_rolling:
                self._rolling.setdefault(step, set()).add(workload.uid)
                triggers.append(
                    RestartTrigger(step, "", changed=True, workload=name, unready=workload.unready)
                )
            for one in workload.current:
                producers = self._producers(one, workload, records)
                triggers.append(
                    RestartTrigger(step, f"{one.kind} {one.name}", one in workload.changed, producers, name)
                )
        return triggers

    def _producers(
        self, one: PodInput, workload: ObservedWorkload, records: Iterable[Recorded]
    ) -> tuple[Key, ...]:
        if one.kind == IMAGE:
            name = self._in_engine(one.name)
            if not self._live_updates.may_restart(workload.user, name):
                return ()
            return tuple(r.key for r in records if r.key.kind == "load" and short_reference(r.name) == name)
        identity = ("", one.kind, workload.namespace, one.name)
        applied = tuple(r.key for r in records if any(ref.identity == identity for ref in r.objects))
        return applied or ((workload.step.key,) if workload.step.releases else ())

    def save_baseline(self) -> None:
        """Store the present digest of each workload input that has none yet, before the run changes it."""
        for workload in self._observed.values():
            save_digests(
                self._store,
                workload.uid,
                {**workload.digests, **workload.started},
                rolling=workload.is_rolling,
            )
        self._unrestarted.save()

    def outdated(self, records: Iterable[Recorded], changing: Collection[str]) -> Iterator[str]:
        """Yield warnings about the Jobs, bare pods and hooks that a new image does not restart.

        Args:
            changing: The images that a plan may replace.
        """
        return self._unrestarted.warnings(records, set(map(short_reference, changing)))

    def has_outdated_hook(self, record: Recorded, changing: Collection[str]) -> bool:
        names = set(map(short_reference, changing))
        pushed = {name for name, in_engine in self._pushed.items() if in_engine in names}
        return self._unrestarted.has_outdated_hook(record, names | pushed)

    def readers_of(self, written: Iterable[ObjectRef] | None) -> list[Key]:
        """Return the steps whose workloads read one of the *written* objects. None stands for any input."""
        with self._lock:
            sources = self._readers if written is None else [(ref.kind, ref.name) for ref in written]
            return [key for one in sources for key in self._readers.get(one, ())]

    def restart_changed(
        self,
        kube: Kube,
        records: Collection[Recorded],
        progress: Progress,
        cancel: Cancel,
        *,
        only_broken: bool = False,
    ) -> None:
        """Restart or reload each of the records' workloads whose image, ConfigMap or Secret has changed.

        With *only_broken*, workloads that are ready are skipped. Digests are saved after the restart, so an
        interrupted run may repeat a restart but never skips one.
        """
        with self._lock:
            if self._image_ids:
                self._unrestarted.observe(kube, records)
                self._unrestarted.save()
            for workload in self._read(kube, records):
                if only_broken and not workload.unready:
                    continue
                self._reject_stale(workload)
                before = self._observed.get(workload.ref.address)
                is_edited = before is None or _revision(before) != _revision(workload)
                if workload.changed or (is_edited and workload.uid not in self.changed_at):
                    self.changed_at[workload.uid] = time.time()
                if workload.changed:
                    self._update(kube, workload, progress)
                rolling = bool(workload.changed) or workload.is_rolling or (is_edited and _was_ready(before))
                is_ours = workload.changed or not any(map(is_foreign_ref, workload.step.objects))
                if workload.changed and before is None and workload.unready:
                    # A later command may be what makes a new workload ready, so the run cannot require that.
                    self._starting.setdefault(workload.step.key, set()).add(workload.uid)
                    rolling = False
                if workload.kind == "StatefulSet" and is_ours:
                    rollout = self.unblocker.unblock(workload.ref, kube, progress, cancel)
                    rolling = rolling or bool(rollout and rollout.unready_old_pods())
                if rolling:
                    self._rolling.setdefault(workload.step.key, set()).add(workload.uid)
                rolling = rolling or workload.uid in self._rolling.get(workload.step.key, ())
                save_digests(self._store, workload.uid, workload.digests, rolling=rolling)

    def _update(self, kube: Kube, workload: ObservedWorkload, progress: Progress) -> None:
        """Reload or restart a workload's pods for its changed inputs."""
        kind = self.pod_updates.choose(kube, workload)
        if kind is RestartKind.RELOAD:
            self.updated[workload.user] = "reloaded"
            return
        sources = dict.fromkeys(f"{one.kind} {one.name}" for one in workload.changed)
        progress(f"restarting {workload}: {', '.join(sources)} changed")
        self.updated[workload.user] = "restarted"
        if kind is RestartKind.IN_PLACE and self.pod_updates.restart_in_place(kube, workload):
            self.has_restarted_in_place = True
            return
        if any(one.kind == IMAGE and one.name not in self._pushed for one in workload.changed):
            self._with_new_image.append(workload)
        _start_rollout(kube, workload)

    def rolling_out(self, step: Key) -> Collection[str]:
        """Return the UIDs of a step's workloads that are rolling out, and so must become ready again.

        These were restarted by this run, were edited by it after having been ready, or have an unfinished
        rollout from an earlier run.
        """
        return self._rolling.get(step, ())

    def take_starting(self, step: Key) -> Collection[str]:
        """Return and forget the UIDs of a step's new workloads that were restarted before they were ready."""
        return self._starting.pop(step, ())

    def must_become_ready(self, ref: ObjectRef, *, is_whole: bool) -> bool:
        """Whether the run must fail if this workload does not become ready.

        That holds if the workload is rolling out after a restart or an edit. In a run of the whole lab
        (*is_whole*), it also holds if the workload was ready before, or runs an image that the lab builds and
        has no probe.
        """
        if any(ref.uid in uids for uids in self._rolling.values()):
            return True
        return is_whole and (_was_ready(self._observed.get(ref.address)) or ref.uid in self._unprobed_builds)

    def mark_ready(self, uid: str) -> None:
        with self._lock:
            save_digests(self._store, uid, self._store.get(uid), rolling=False)

    def outdated_containers(self, kube: Callable[[], Kube]) -> list[Container]:
        """Return the containers of terminating pods in the workloads that got a new image by a rollout."""
        found = []
        for workload in self._with_new_image:
            found += in_place.terminating_containers(_all_pods(kube(), workload))
        return found

    def reload_targets(self, kube: Kube, reference: str) -> Iterator[ReloadTarget]:
        return self.pod_updates.reload_targets(kube, self._observed.values(), reference)

    def _reject_stale(self, workload: ObservedWorkload) -> None:
        """Raise OperationFailed FG0855 if a restart would not give the workload its changed image.

        That is so for an image that was pushed to a registry under the same tag, if the pull policy is not
        `Always`. The nodes would then keep using their cached copy.
        """
        for one in workload.changed:
            if one.kind == IMAGE and one.name in self._pushed and one.name in _cached_images(workload.live):
                raise OperationFailed(
                    "FG0855",
                    f"{workload} would not get the new image {one.name}",
                    why="it was pushed under the same tag, and the nodes keep their copy of that tag",
                    hint="set imagePullPolicy: Always on its containers",
                )

    def _read(self, kube: Kube, records: Iterable[Recorded]) -> Iterator[ObservedWorkload]:
        @cache
        def fetch(kind: str, namespace: str, name: str) -> Object | None:
            return unless_refused(lambda: kube.get("v1", kind, namespace, name))

        def digest(one: PodInput, namespace: str, user: str) -> str | None:
            if one.kind == IMAGE:
                reference = self._in_engine(one.name)
                content = self._image_ids.get(reference)
                if content is not None:
                    content = self._live_updates.needed_by(user, reference, content)
            else:
                content = one.content(fetch(one.kind, namespace, one.name))
            return None if content is None else self._store.digest(content)

        for record in records:
            for found in workloads_of(kube, record) if record.key.kind == "step" else ():
                namespace, name, uid = (found["metadata"][field] for field in ("namespace", "name", "uid"))
                started = self._store.get(uid)
                user = as_user(found["kind"], name)
                for one in pod_inputs(found):
                    self._readers.setdefault((one.kind, one.name), {})[record.key] = None
                # A required input that is missing keeps its digest: new pods could not start without it.
                current = {
                    one: value
                    for one in pod_inputs(found)
                    if (value := digest(one, namespace, user) or started.get(one.id))
                }
                for container in found["spec"].get("template", {}).get("spec", {}).get("containers", ()):
                    if self._in_engine(container.get("image", "")) in self._built and not has_probe(
                        container
                    ):
                        self._unprobed_builds.add(uid)
                verdict = judge(program_of(found, ()))
                unready = "" if verdict.cause is Cause.HELD else verdict.reason
                yield ObservedWorkload(
                    record, found["kind"], namespace, name, uid, current, started, unready, found
                )


def _revision(workload: ObservedWorkload) -> tuple[str, object]:
    return workload.uid, workload.live["metadata"].get("generation")


def _was_ready(before: ObservedWorkload | None) -> bool:
    return before is not None and not before.unready and before.live["spec"].get("replicas") != 0


def _start_rollout(kube: Kube, workload: ObservedWorkload) -> None:
    stamp = {RESTARTED_AT: datetime.fromtimestamp(now(), UTC).isoformat()}
    patch = {"spec": {"template": {"metadata": {"annotations": stamp}}}}
    kube.patch("apps/v1", workload.kind, workload.namespace, workload.name, patch)


def _all_pods(kube: Kube, workload: ObservedWorkload) -> tuple[Object, ...]:
    selector = pod_selector(workload.live)
    return unless_refused(lambda: kube.find("pods", workload.namespace, selector=selector)) or ()


def _cached_images(workload: Object) -> frozenset[str]:
    """Return the images of a workload's containers whose `imagePullPolicy` is not `Always`.

    A node does not pull these again if it already has them.
    """
    pod = (workload["spec"].get("template") or {}).get("spec") or {}
    containers = (*(pod.get("initContainers") or ()), *(pod.get("containers") or ()))
    return frozenset(
        short_reference(c.get("image", "")) for c in containers if c.get("imagePullPolicy") != "Always"
    )
