"""Track the start-up inputs of a lab's services and workloads through one plan and its run.

A program reads its image, ConfigMaps, Secrets and mounted files when it starts. An edit of those changes no
manifest, so nothing would restart it. Forge therefore stores a digest of what each program started with, and
compares it with the present input. Each difference is a trigger, which the plan turns into a restart or a
reload. A program whose inputs are unchanged must never be restarted.
"""

import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Event
from typing import TYPE_CHECKING

from forge.app.observed import ObservedState
from forge.app.restarts.live_updates import LiveUpdates
from forge.app.restarts.reloads import copy_update
from forge.app.restarts.service_code import LabCode
from forge.app.restarts.services import ServiceInputs
from forge.errors import ForgeError, OperationFailed
from forge.plan.interfaces.containers import Container
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import ObjectRef
from forge.plan.resources import (
    ClusterResource,
    Driver,
    ImageResource,
    LoadResource,
)
from forge.plan.restarts.planning import RestartTrigger
from forge.plan.step_traits import only_applies, runs_a_command
from forge.plan.values import Action, Change, Desired, Key, Need, Observed, Phase, Recorded, Verb
from forge.threads import IMPORT_LOCK, in_background, parallel_map

if TYPE_CHECKING:
    from forge.app.restarts.workloads import WorkloadRestarts


_PROXY_SYNC_S = 1.0
"""The seconds to wait until kube-proxy routes to new pods. It is kube-proxy's minimum sync period."""


class RestartTracker:
    """Finds the programs whose start-up inputs have changed, and restarts or reloads them during a run."""

    def __init__(
        self,
        code: LabCode,
        live_state: ObservedState,
        desired: Mapping[Key, Desired],
        clusters: Mapping[Key, ClusterResource],
        observed: Mapping[Key, Observed],
    ) -> None:
        state_dir = code.lab.state_dir
        self._live_state = live_state
        self._desired = desired
        self._observed = observed
        self._planned: set[Key] = set()
        self._copied: dict[Key, set[Container]] = {}
        self._pending: set[Key] = set()
        self._with_stray_writes: set[Key] = set()
        self._cancel: Cancel = Event()
        self._began = 0.0
        self._finished: set[str] = set()
        self._built = dict(_built_images(self._desired))
        self.live_updates = LiveUpdates(live_state.lab, desired, observed, live_state.recorded)
        self.services = ServiceInputs(code, self.live_updates, self._desired, observed)
        built = [key.name for key in self._built]
        self._clusters = {
            k.name: _workload_restarts(state_dir, k.name, self.live_updates, built) for k in clusters
        }
        self._kind_clusters: list[str] = []
        for key, cluster in clusters.items():
            if cluster.driver is Driver.KIND:
                self._kind_clusters.append(key.name)
            for reference, argv in cluster.images.items():
                self._clusters[key.name].set_image(reference, repr(argv))  # embedded: the image is its argv
        for key, load in desired.items():
            if isinstance(load.resource, LoadResource) and load.resource.push:
                self.cluster_of(key).set_pushed(load.name, load.resource.push)
            if key.kind == "load" and (loaded := observed.get(key) or live_state.recorded.get(key)):
                self.cluster_of(key).set_image(load.name, loaded.id)

    def cluster_of(self, key: Key) -> WorkloadRestarts:
        return self._clusters[str(key.cluster)]

    def crashing_pods(self, cluster: str) -> Mapping[str, str]:
        return self._clusters[cluster].crashing_pods

    def triggers(self) -> list[RestartTrigger]:
        """Return a restart trigger for each image, config and file that a running program read at its start.

        Each trigger says whether that input has changed. This method restarts nothing.
        """
        found = [trigger for desired in self._desired.values() for trigger in self._of_service(desired)]
        parts = parallel_map(self._of_cluster, self._clusters)
        return found + [trigger for part in parts for trigger in part]

    def hooked_steps(self, changes: Iterable[Change]) -> set[Key]:
        """Return the steps whose Helm hooks must run again, because an image of theirs is rebuilt."""
        changing = []
        for change in changes:
            if change.key.kind == "load" and change.verb is not Verb.KEEP and change.key in self._desired:
                changing.append(self._desired[change.key].name)
        steps = set()
        for key, record in self._live_state.recorded.items():
            cluster = self._clusters.get(str(key.cluster))
            if record.releases and cluster is not None and cluster.has_outdated_hook(record, changing):
                steps.add(key)
        return steps

    def is_outdated(self, desired: Desired) -> bool:
        """Whether a service's inputs differ, at this point of the run, from those it started with."""
        self.services.reread_files()  # a job of this run may have generated some
        return any(trigger.changed for trigger in self._of_service(desired))

    def begin(self, actions: Iterable[Action], cancel: Cancel) -> None:
        self._planned = {action.change.key for action in actions}
        self._pending = set(self._planned)
        self._cancel = cancel
        self._began = time.time()
        for cluster in self._clusters.values():
            cluster.save_baseline()
            cluster.pod_updates.on_terminating = self._cut_grace_period
        for key in self._built.keys() & self._observed.keys():
            self._live_state.lab.images.note_parents(self._built[key])

    def _cut_grace_period(self, containers: list[Container]) -> None:
        if containers:
            in_background(partial(self._live_state.lab.containers.kill_if_ignoring_sigterm, containers))

    def images_with_live_updates(self) -> list[Key]:
        return [key for key in self._built if self.live_updates.is_pending(key.name)]

    def reload(self, image: Key, progress: Progress) -> None:
        """Copy an image's pending live update into the running containers that can reload it.

        Call this before the image itself is updated.
        """
        targets = list(self.services.reload_targets(image))
        for name, cluster in self._clusters.items():
            if Key("cluster", name) not in self._planned:
                targets += cluster.reload_targets(self._live_state.lab.kube(name), image.name)
        self._copied[image] = copy_update(self._live_state, self._built[image], targets, progress)
        for cluster in self._clusters.values():
            cluster.pod_updates.copied |= self._copied[image]

    def is_live_update(self, desired: Desired) -> bool:
        return any(Need(image) in desired.needs for image in self.images_with_live_updates())

    def updated(self, records: Mapping[Key, Recorded]) -> dict[str, str]:
        """Return `reloaded` or `restarted` for each service and workload that this run has updated."""
        found = dict.fromkeys(map(str, self.services.reloaded_at), "reloaded")
        for key, before in self._observed.items():
            if key.kind == "service" and key in records and records[key].id != before.id:
                found[str(key)] = "restarted"
        for cluster in self._clusters.values():
            found |= cluster.updated
        return found

    def note_applied(self, key: Key, record: Recorded | None) -> None:
        """Note the result of a finished action, so that later decisions on restarts take it into account.

        For an image that was built or loaded, that is its new ID.
        """
        self._pending.discard(key)
        if record is None:
            return
        if key.kind in ("image", "load"):
            self.live_updates.refresh(record.name)
        if key.kind == "image":
            self.services.set_image(key, record.id, self._copied.get(key, ()))
        if key.kind == "load":
            self.cluster_of(key).set_image(record.name, record.id)

    def repair(self, step: Key, progress: Progress) -> None:
        """Before a step runs, restart those of its workloads that are not ready and whose inputs changed."""
        if record := self._live_state.recorded.get(step):
            kube = self._live_state.lab.kube(str(step.cluster))
            self.cluster_of(step).restart_changed(kube, [record], progress, self._cancel, only_broken=True)

    def restart(self, key: Key, records: Mapping[Key, Recorded], progress: Progress) -> None:
        """Restart the workloads whose inputs the action on *key* has changed, or its removal.

        After a command step, this also records the workloads that the command has created.
        """
        name = str(key.cluster)
        self._restart_in(name, self._written_by(key, records), key, records, progress)
        if key not in records or key not in self._desired or not runs_a_command(self._desired[key]):
            return
        self._restart_in_other_clusters(key, records, progress)
        lab = self._live_state.lab
        if lab.clusters.driver(name) is not Driver.EXISTING:
            self.cluster_of(key).made.note(lab.kube(name), key, records, since=self._began)

    def restart_within(self, step: Key, records: Mapping[Key, Recorded], progress: Progress) -> None:
        """Restart the workloads whose inputs a step has changed so far, while that step is still running."""
        self._restart_in(str(step.cluster), None, step, records, progress)

    def note_stray_writes(self, step: Key) -> None:
        """Note that a running step has changed other objects than its own, as by taking back a patch."""
        self._with_stray_writes.add(step)

    def _written_by(self, key: Key, records: Mapping[Key, Recorded]) -> list[ObjectRef] | None:
        """Return the objects that a finished action has changed, or None if it may have changed any input."""
        if key not in records or key not in self._desired or key in self._with_stray_writes:
            return None
        if key.kind == "load" or records[key].releases or not only_applies(self._desired[key]):
            return None
        before = self._live_state.recorded.get(key)
        if before is not None and (before.releases or set(before.outputs) - set(records[key].outputs)):
            return None
        return [*records[key].objects, *(before.objects if before else ())]

    def _restart_in_other_clusters(
        self, command: Key, records: Mapping[Key, Recorded], progress: Progress
    ) -> None:
        for name in self._clusters.keys() - {str(command.cluster)}:
            # A command has the credentials of every cluster, but the others' own steps report their outages.
            with suppress(OperationFailed):
                self._restart_in(name, None, command, records, progress)

    def _restart_in(
        self,
        name: str,
        written: Iterable[ObjectRef] | None,
        writer: Key,
        records: Mapping[Key, Recorded],
        progress: Progress,
    ) -> None:
        """Restart a cluster's outdated workloads, except those of the steps that have yet to run."""
        cluster = self._clusters.get(name)
        if cluster is None or Key("cluster", name) in self._pending:
            return
        steps = []
        for key in dict.fromkeys([*cluster.readers_of(written), writer]):
            is_applied = key in records and key in self._desired and key not in self._pending
            if is_applied and (key.kind, key.cluster) == ("step", name):
                steps.append(records[key])
        if steps:
            cluster.restart_changed(self._live_state.lab.kube(name), steps, progress, self._cancel)

    def finish_rollouts(self, *, is_used_next: bool) -> None:
        """After rollouts on kind, kill the old pods' containers that ignore SIGTERM, so only new pods answer.

        Such a container would otherwise serve its open connections for its whole grace period. With
        *is_used_next*, which says that a following step may call the workloads, also give kube-proxy time to
        update its rules.
        """
        lab = self._live_state.lab
        changed = {uid for cluster in self._clusters.values() for uid in cluster.changed_at}
        if changed <= self._finished:
            return
        self._finished = changed
        containers = []
        for name in self._kind_clusters:
            # Killing early only saves time. The kubelet ends these containers after their grace period in any
            # case.
            with suppress(ForgeError):
                containers += self._clusters[name].outdated_containers(partial(lab.kube, name))
        if containers:
            lab.containers.kill_if_ignoring_sigterm(containers)
        if is_used_next:
            self._cancel.wait(_PROXY_SYNC_S)

    def await_endpoints(self) -> None:
        """Give pods that restarted in place time to rejoin their Services. A rollout needs no such wait."""
        if any(cluster.has_restarted_in_place for cluster in self._clusters.values()):
            self._cancel.wait(_PROXY_SYNC_S)

    def outdated(self, records: Mapping[Key, Recorded], planned: Iterable[Action] = ()) -> Iterator[str]:
        """Yield a warning for each service, Job or pod that keeps an outdated image or input.

        These are the programs that Forge does not restart by itself. With *planned*, the warnings describe
        the state after those actions.
        """
        changes = [action.change for action in planned]
        changing = [change.key.name for change in changes if change.key in self._built]
        replaced = {change.key for change in changes if change.verb is Verb.REPLACE}
        staying = [records[key] for key in self._desired if key in records and key not in replaced]
        for name, cluster in self._clusters.items():
            yield from cluster.outdated([one for one in staying if one.key.cluster == name], changing)
        for key, desired in self._desired.items():
            found = self._observed.get(key)
            if desired.start or found is None or found.phase is not Phase.RUNNING:
                continue
            is_same_container = key in records and records[key].id == found.id
            for trigger in self.services.triggers(desired, found):
                if trigger.changed and is_same_container:
                    yield f"{key}: {trigger.drift}; run: praxis-forge service restart {key.name}"

    def _of_cluster(self, name: str) -> list[RestartTrigger]:
        cluster = self._observed.get(Key("cluster", name))
        if cluster is None or cluster.phase is not Phase.RUNNING or cluster.owner != self._live_state.owner:
            return []
        recorded = self._live_state.recorded
        leaving = [key for key in self._observed if key not in self._desired]
        records = [recorded[k] for k in (*leaving, *self._desired) if k.cluster == name and k in recorded]
        return self._clusters[name].observe(self._live_state.lab.kube(name), records) if records else []

    def _of_service(self, desired: Desired) -> Iterator[RestartTrigger]:
        found = self._observed.get(desired.key)
        if desired.key.kind == "service" and found is not None and desired.start:
            yield from self.services.triggers(desired, found)


def _built_images(desired: Mapping[Key, Desired]) -> Iterator[tuple[Key, ImageResource]]:
    for key, one in desired.items():
        if isinstance(one.resource, ImageResource) and one.resource.build is not None:
            yield key, one.resource


def _workload_restarts(
    state_dir: Path, cluster: str, live_updates: LiveUpdates, built: list[str]
) -> WorkloadRestarts:
    with IMPORT_LOCK:
        from forge.app.restarts.workloads import WorkloadRestarts
        from forge.host.clusters.input_digests import InputDigests

    return WorkloadRestarts(cluster, InputDigests(state_dir, cluster), live_updates, built)
