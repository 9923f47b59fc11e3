"""Track the start-up inputs of a lab's services and workloads through one plan and its run."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import chain
from pathlib import Path
from threading import Event

from forge.app.reconcile.desired import DesiredState
from forge.app.reconcile.live_updates import LiveUpdates
from forge.app.reconcile.observed import ObservedState
from forge.app.reconcile.reloads import copy_update
from forge.app.reconcile.restart_steps import waits_for_workloads
from forge.app.reconcile.rollouts import await_check, await_rollout
from forge.app.reconcile.service_inputs import ServiceInputs
from forge.app.reconcile.uptime_checks import ServiceUptime, WorkloadUptime, is_crashing
from forge.app.reconcile.workload_restarts import WorkloadRestarts
from forge.errors import ForgeError
from forge.host.clusters.input_digests import InputDigests
from forge.plan.interfaces.containers import Container
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import Driver, ImageResource, LoadResource, ServiceResource, StepResource
from forge.plan.restarts import RestartTrigger
from forge.plan.uptime import MIN_UPTIME_S
from forge.plan.values import Action, Change, Desired, Key, Observed, Phase, Recorded, RecordPhase, Verb
from forge.retry import Deadline
from forge.spec.steps import ForEachStep
from forge.threads import in_background

_PROXY_SYNC_S = 1.0
"""kube-proxy rewrites its rules at most once in this time."""


class RestartTracker:
    """`triggers` serves `plan` and `status`. A run then calls `begin`, `before` and `after` for every action,
    and at last `await_rollouts` for the steps that are still `rolling`, and `await_services`. Then it
    calls `await_uptime` for each key of `start_uptime_checks`.
    """

    def __init__(
        self,
        state_dir: Path,
        live_state: ObservedState,
        desired_state: DesiredState,
        observed: Mapping[Key, Observed],
    ) -> None:
        self._live_state = live_state
        self._desired = desired_state.resources
        self._observed = observed
        self._planned: set[Key] = set()
        self._copied: dict[Key, set[Container]] = {}
        self._pending: set[Key] = set()
        self._cancel: Cancel = Event()
        self._timeout_s = 0.0
        self._built = dict(_built_images(self._desired))
        self.live_updates = LiveUpdates(
            live_state.lab, desired_state.resources, observed, live_state.recorded
        )
        self._services = ServiceInputs(state_dir, self.live_updates, self._desired, observed)
        self._uptime_checks: dict[Key, list[ServiceUptime | WorkloadUptime]] = {}
        built = [key.name for key in self._built]
        self._clusters = {
            k.name: WorkloadRestarts(InputDigests(state_dir, k.name), self.live_updates, built)
            for k in desired_state.clusters
        }
        self._kind_clusters: list[str] = []
        for key, cluster in desired_state.clusters.items():
            if cluster.driver is Driver.KIND:
                self._kind_clusters.append(key.name)
            for reference, argv in cluster.images.items():
                self._clusters[key.name].set_image(reference, repr(argv))  # embedded: the image is its argv
        for key, desired in desired_state.resources.items():
            if isinstance(desired.resource, LoadResource) and desired.resource.push:
                self._clusters[str(key.cluster)].set_pushed(desired.name, desired.resource.push)
            if key.kind == "load" and (loaded := observed.get(key) or live_state.recorded.get(key)):
                self._clusters[str(key.cluster)].set_image(desired.name, loaded.id)

    def triggers(self) -> list[RestartTrigger]:
        """Observe the inputs of everything that has been started. Changes nothing."""
        found = [trigger for desired in self._desired.values() for trigger in self._of_service(desired)]
        with ThreadPoolExecutor() as pool:
            return found + [
                trigger for part in pool.map(self._of_cluster, self._clusters) for trigger in part
            ]

    def hooked_steps(self, changes: Iterable[Change]) -> set[Key]:
        """Return the steps with a Helm hook that has yet to run the newest version of an image."""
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
        return any(trigger.changed for trigger in self._of_service(desired))

    def begin(self, actions: Iterable[Action], cancel: Cancel, timeout_s: float, *, is_whole: bool) -> None:
        self._planned = {action.change.key for action in actions}
        self._pending = set(self._planned)
        self._cancel, self._timeout_s = cancel, timeout_s
        for cluster in self._clusters.values():
            cluster.save_baseline()
            cluster.pod_updates.on_terminating = self._cut_grace_period
            cluster.checks_new_pods = is_whole  # a part may lack what its pods need
        for key in self._built.keys() & self._observed.keys():
            self._live_state.lab.images.note_parents(self._built[key])
        for found in self._observed.values():
            self._services.record_mounts(found)

    def _cut_grace_period(self, containers: list[Container]) -> None:
        if containers:
            in_background(partial(self._live_state.lab.containers.kill_if_ignoring_sigterm, containers))

    def reload(self, image: Key, progress: Progress) -> None:
        """Copy an image's pending live update into the programs that reload. Call it before the build."""
        if image not in self._built or not self.live_updates.is_pending(image.name):
            return
        targets = list(self._services.reload_targets(image))
        for name, cluster in self._clusters.items():
            if Key("cluster", name) not in self._planned:
                targets += cluster.reload_targets(self._live_state.lab.kube(name), image.name)
        self._copied[image] = copy_update(self._live_state, self._built[image], targets, progress)
        for cluster in self._clusters.values():
            cluster.pod_updates.copied |= self._copied[image]

    def is_live_update(self, desired: Desired) -> bool:
        return any(
            need.key in self._built and self.live_updates.is_pending(need.key.name) for need in desired.needs
        )

    def updated(self, records: Mapping[Key, Recorded]) -> dict[str, str]:
        """Return `reloaded` or `restarted` for each service and workload that this run has updated."""
        found = dict.fromkeys(map(str, self._services.reloaded), "reloaded")
        for key, before in self._observed.items():
            if key.kind == "service" and key in records and records[key].id != before.id:
                found[str(key)] = "restarted"
        for cluster in self._clusters.values():
            found |= cluster.updated
        return found

    def before(self, change: Change, progress: Progress) -> None:
        """Restart broken workloads before a step that waits for them, or it would only time out."""
        key, record = change.key, self._live_state.recorded.get(change.key)
        if record is None or change.verb is not Verb.UPDATE or not self._waits(key):
            return
        kube, found = self._live_state.lab.kube(str(key.cluster)), self._observed.get(key)
        self._clusters[str(key.cluster)].restart_changed(
            kube, [record], progress, self._cancel, only_broken=True
        )
        is_unchanged = found is not None and found.fingerprint == self._desired[key].fingerprint
        if is_unchanged and record.phase is RecordPhase.CREATED:  # so running it cannot mend them
            self._await_within_step(key, progress)

    def after(self, key: Key, records: Mapping[Key, Recorded], progress: Progress) -> None:
        """Restart the workloads that an action outdated. Those of later steps wait for their own turn."""
        self._pending.discard(key)
        record = records.get(key)
        if record is not None and key.kind in ("image", "load"):
            self.live_updates.refresh(record.name)
        if record is not None and key.kind == "image":
            self._services.set_image(key, record.id, self._copied.get(key, ()))
        if record is not None and key in self._desired and self._desired[key].watched:
            self._services.record_mounts(self._live_state.host.inspect_service(key, record.name))
        if record is None or key.cluster is None:
            return
        cluster = self._clusters[key.cluster]
        if key.kind == "load":
            cluster.set_image(record.name, record.id)
        readers = cluster.readers_of(record, writes_anything=_runs_commands(self._desired.get(key)))
        keys = dict.fromkeys([*readers, key])
        steps = [
            records[k]
            for k in keys
            if k.kind == "step" and k in records and k in self._desired and k not in self._pending
        ]
        if steps:
            cluster.restart_changed(self._live_state.lab.kube(key.cluster), steps, progress, self._cancel)
        if self._waits(key):
            self._await_within_step(key, progress)

    def rolling(self) -> list[Key]:
        """Return the steps with a restarted workload that has not been seen available since."""
        return [key for cluster in self._clusters.values() for key, refs in cluster.rolling.items() if refs]

    def await_rollouts(self, key: Key, progress: Progress) -> None:
        """Raises Unhealthy FG0767 or Interrupted."""
        cluster, kube = self._clusters[str(key.cluster)], self._live_state.lab.kube(str(key.cluster))
        own_limit_s = self._desired[key].timeout_s
        limit_s = own_limit_s if own_limit_s and self._waits(key) else max(self._timeout_s, own_limit_s)
        deadline = Deadline(self._cancel, limit_s)
        for ref in tuple(cluster.rolling.get(key, ())):
            await_rollout(kube, key, ref, deadline, progress)
            cluster.mark_rolled_out(key, ref)

    def end_old_pods(self) -> None:
        """A replaced pod that ignores SIGTERM would serve its open connections for its whole grace period."""
        lab = self._live_state.lab
        containers = []
        for name in self._kind_clusters:
            with suppress(ForgeError):  # the kubelet ends them in any case
                containers += self._clusters[name].outdated_containers(partial(lab.kube, name))
        if containers:
            lab.containers.kill_if_ignoring_sigterm(containers)

    def await_services(self) -> None:
        """Let pods that restarted in place rejoin their Services. In a rollout, the old pods cover that."""
        if any(cluster.pod_updates.has_restarted_in_place for cluster in self._clusters.values()):
            self._cancel.wait(_PROXY_SYNC_S)

    def start_uptime_checks(self, records: Mapping[Key, Recorded]) -> list[Key]:
        """Return the services and steps that must stay up. Sampling all now lets their waits overlap."""
        checks = self._uptime_checks
        for key, desired in self._desired.items():
            if isinstance(desired.resource, ServiceResource) and self._is_unproven(desired, records):
                checks[key] = [ServiceUptime(self._live_state.host, key, desired.resource)]
        for name, cluster in self._clusters.items():
            for key, refs in cluster.unprobed.items():
                checks[key] = [WorkloadUptime(self._live_state.lab.kube(name), key, ref) for ref in refs]
        for one in chain.from_iterable(checks.values()):
            with suppress(ForgeError):  # `await_uptime` retries or reports it
                one.check()
        return list(checks)

    def await_uptime(self, key: Key, progress: Progress) -> None:
        """Raises Unhealthy FG0402 or FG0767, or Interrupted."""
        deadline = Deadline(self._cancel, self._timeout_s + MIN_UPTIME_S)
        for one in self._uptime_checks[key]:
            await_check(one.check, one.failure, key, deadline, progress)
            if isinstance(one, WorkloadUptime):
                self._clusters[str(key.cluster)].mark_restarted(one.ref)

    def _is_unproven(self, service: Desired, records: Mapping[Key, Recorded]) -> bool:
        """Whether a service of a built image is new or had crashed, and has no health check."""
        before = self._observed.get(service.key)
        is_built = any(need.key in self._built for need in service.needs)
        if not is_built or service.gated or not service.start:
            return False
        if before is None or records[service.key].id != before.id:
            return True
        was_killed = any(fault.key == service.key for fault in self._live_state.faults)
        return not was_killed and is_crashing(before, self._live_state.now)

    def outdated(self, records: Mapping[Key, Recorded], planned: Iterable[Action] = ()) -> Iterator[str]:
        """Describe what runs an earlier image and is not restarted, or will after the *planned* actions."""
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
            for trigger in self._services.triggers(desired, found):
                if trigger.changed and is_same_container:
                    yield f"{key}: {trigger.drift}; run: praxis-forge service restart {key.name}"

    def _await_within_step(self, key: Key, progress: Progress) -> None:
        self.await_rollouts(key, lambda reason: progress(f"waiting: {reason}"))

    def _waits(self, key: Key) -> bool:
        return key in self._desired and waits_for_workloads(self._desired[key])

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
            yield from self._services.triggers(desired, found)


def _built_images(desired: Mapping[Key, Desired]) -> Iterator[tuple[Key, ImageResource]]:
    for key, one in desired.items():
        if isinstance(one.resource, ImageResource) and one.resource.build is not None:
            yield key, one.resource


def _runs_commands(desired: Desired | None) -> bool:
    if desired is None or not isinstance(desired.resource, StepResource):
        return False
    step = desired.resource.step
    return isinstance(step, ForEachStep) or step.RUNS_COMMAND
