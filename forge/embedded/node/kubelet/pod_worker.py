"""The reconcile loop of one pod, from scheduling to cleanup.

A worker wakes on changes to the pod, its processes, its probes or its namespace's ConfigMaps and Secrets, and
on timers. It is level-triggered: every pass rereads the pod and its processes.
"""

import asyncio
import logging
import shutil
from dataclasses import dataclass, field

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.api.status import ApiError
from forge.embedded.node.kubelet import containers, pod_status, scheduling
from forge.embedded.node.kubelet.containers import ContainerState
from forge.embedded.node.kubelet.dependencies import KubeletDependencies
from forge.embedded.node.kubelet.pod_status import PodAddresses
from forge.embedded.node.kubelet.termination import ContainerTerminator
from forge.embedded.node.objects import NODES, PODS, is_terminating, uid_of
from forge.embedded.node.probes.handlers import ProbeTarget
from forge.embedded.node.probes.prober import PodProber
from forge.embedded.node.runtime import process_spec
from forge.embedded.node.runtime.downward_api import containers as all_containers
from forge.embedded.node.runtime.volume_manager import VolumeManager
from forge.embedded.process.spec import ProcessStatus
from forge.errors import OperationFailed

log = logging.getLogger("forge.embedded.node.worker")  # a stable name: it appears in the JSON log
_PAUSE_S = 1.0
_FORCED_GRACE_S = 2.0
"""The seconds from SIGTERM to SIGKILL for containers whose Pod object is already gone.

Sidecars get the same time once the pod's main containers have finished.
"""
KILL_ANNOTATION = "dev.praxis.forge/kill"
"""The pod annotation with which `praxis-forge fault kill` asks for SIGKILL at once.

Deleting such a pod ignores its grace period.
"""


@dataclass(slots=True)
class PodWorker:
    """The worker that runs one pod, from scheduling it to stopping and cleaning up its containers."""

    deps: KubeletDependencies
    uid: str
    name: str
    namespace: str
    group: asyncio.TaskGroup
    wakeup: asyncio.Event = field(default_factory=asyncio.Event)
    states: dict[str, ContainerState] = field(default_factory=dict)
    _pod: Json | None = None
    _volumes: VolumeManager = field(init=False)
    _terminator: ContainerTerminator = field(init=False)
    _prober: PodProber = field(init=False)
    _problem: str = ""

    def __post_init__(self) -> None:
        self._volumes = VolumeManager(self.deps)
        self._terminator = ContainerTerminator(self.deps, self.group, self.wakeup)
        self._prober = PodProber(self.deps, self.group, self._terminator, self.wakeup.set)
        self.wakeup.set()

    async def run(self) -> None:
        """Reconcile until the pod is deleted and cleaned up."""
        wait_s: float | None = None
        while True:
            try:
                async with asyncio.timeout(wait_s):
                    await self.wakeup.wait()
            except TimeoutError:
                pass
            self.wakeup.clear()
            try:
                gone, wait_s = self._reconcile()
                if gone:
                    await self._clear()
                    return
            except (ApiError, OperationFailed, OSError) as error:
                log.info("pod is tried again", extra={"pod": self.name, "reason": str(error)})
                wait_s = _PAUSE_S
            except Exception:
                log.exception("pod failed", extra={"pod": self.name, "namespace": self.namespace})
                wait_s = _PAUSE_S

    def process_name(self, container: str) -> str:
        return process_spec.process_name(self.uid, container)

    def status_of(self, container: str) -> ProcessStatus | None:
        return self.deps.supervisor.status(self.process_name(container))

    def _reconcile(self) -> tuple[bool, float | None]:
        """Reconcile once. Returns whether the pod is gone, and the requeue delay in seconds."""
        found = self.deps.pod(self.name, self.namespace)
        # The pod may have been deleted and created again under the same name. The new pod has its own worker,
        # and this one must stop the old containers.
        pod = found if found is not None and uid_of(found) == self.uid else None
        if pod is None or is_terminating(pod):
            return self._terminate(pod), None
        self._pod = pod
        if not pod["spec"].get("nodeName") and not self._schedule(pod):
            return False, None
        if dig(pod, "status", "phase") in ("Succeeded", "Failed") and not self._running():
            return False, None
        return False, self._sync(self._reload())

    def _reload(self) -> Json:
        """Reread the pod after a write."""
        pod = self.deps.pod(self.name, self.namespace) or self._pod
        if pod is None:
            raise OperationFailed(
                "FG0510", "pod not found", why="it was deleted during reconciliation", changed=False
            )
        self._pod = pod
        return pod

    def _schedule(self, pod: Json) -> bool:
        node = self.deps.objects.get(NODES, self.deps.node)
        why = (
            scheduling.unschedulable_reason(pod, node)
            if node is not None
            else "no nodes available to schedule pods"
        )
        if why:
            status = pod_status.unschedulable(pod, why, self.deps.cluster.now())
            if self.deps.objects.put_status(PODS, pod, status):
                self.deps.recorder.warn(pod, "FailedScheduling", why)
            return False
        self.deps.objects.patch(PODS, pod, {"spec": {"nodeName": self.deps.node}})
        message = f"Successfully assigned {self.namespace}/{self.name} to {self.deps.node}"
        self.deps.recorder.note(pod, "Scheduled", message)
        return True

    def _sync(self, pod: Json) -> float | None:
        """Sync the pod's address, volumes, containers and status. Returns the requeue delay in seconds."""
        now = self.deps.now()
        address = self.deps.lease(pod)
        if address is None:
            self.deps.recorder.warn(pod, "FailedCreatePodSandBox", f"no free pod address in {self.deps.cidr}")
            return containers.RETRY_S
        addresses = PodAddresses(self.deps.address, address)
        if dig(pod, "status", "podIP") != address:
            # Publish the address first, because the downward API reads it from the pod.
            self._publish(pod, addresses)
            pod = self._reload()
        self._init_states(pod)
        self._record_exits(pod, now)
        problem = self._volumes.refresh(pod)
        waits = [self._volumes.renew_in_s()]
        if problem and problem != self._problem:
            self.deps.recorder.warn(pod, "FailedMount", problem)
        self._problem = problem
        if not problem:
            waits += self._start_containers(pod, address, now)
        self._publish(pod, addresses)
        due = [wait for wait in waits if wait is not None]
        return min(due) if due else None

    def _init_states(self, pod: Json) -> None:
        """Initialize container state, recovering lastState from the pod's status after a daemon restart."""
        entries = [
            *(dig(pod, "status", "initContainerStatuses") or []),
            *(dig(pod, "status", "containerStatuses") or []),
        ]
        current = {entry["name"]: entry for entry in entries}
        for container in all_containers(pod):
            name = container["name"]
            if name not in self.states:
                state = self.states[name] = ContainerState()
                state.last = dig(current.get(name), "lastState", "terminated")

    def _record_exits(self, pod: Json, now: float) -> None:
        for container in all_containers(pod):
            name = container["name"]
            status, state = self.status_of(name), self.states[name]
            if status is not None and containers.record_exit(state, status, now):
                self._prober.end(name)
            if status is not None and containers.has_ended(status) and pod_status.is_sidecar(container):
                state.started = state.ready = False

    def _start_containers(self, pod: Json, address: str, now: float) -> list[float | None]:
        """Start the containers that are due: the init containers in order, then the main ones.

        Sidecars are stopped once all main containers have finished. Returns a requeue delay in seconds, or
        None, for each container that was considered.
        """
        policy = pod["spec"].get("restartPolicy") or "Always"
        waits: list[float | None] = []
        for container in pod["spec"].get("initContainers") or []:
            sidecar = pod_status.is_sidecar(container)
            own = "Always" if sidecar else ("Never" if policy == "Never" else "OnFailure")
            waits.append(self._advance(pod, container, own, address, now))
            status, state = self.status_of(container["name"]), self.states[container["name"]]
            if not (state.started if sidecar else containers.has_succeeded(status)):
                for later in pod["spec"]["containers"]:
                    self.states[later["name"]].waiting = ("PodInitializing", "")
                return waits
        waits += [self._advance(pod, one, policy, address, now) for one in pod["spec"]["containers"]]
        if all(self._is_finished(c, policy) for c in pod["spec"]["containers"]):
            self._end_sidecars(pod)
        return waits

    def _is_finished(self, container: Json, policy: str) -> bool:
        return containers.is_finished(self.status_of(container["name"]), policy)

    def _end_sidecars(self, pod: Json) -> None:
        for container in pod["spec"].get("initContainers") or []:
            if pod_status.is_sidecar(container):
                self._terminator.begin(pod, container, _FORCED_GRACE_S)

    def _advance(self, pod: Json, container: Json, policy: str, address: str, now: float) -> float | None:
        """Start a container if it is due, or stop it if its image has changed.

        Returns the seconds after which to check again, or None to wait for an event.
        """
        name = container["name"]
        if self.process_name(name) in self._terminator.deadlines:
            return None
        status, state = self.status_of(name), self.states[name]
        if status is not None and pod_status.is_sidecar(container) and self._main_finished(pod):
            return None
        if state.image not in ("", container["image"]) and self._terminator.begin(
            pod, container, _grace_s(pod)
        ):
            state.reason = "its image was changed"
            message = f"Container {name} definition changed, will be restarted"
            self._note(pod, name, "Killing", message)
            return None
        action = containers.step(status, policy, state, now)
        if not action.start:
            return action.wait_s
        return self._start(pod, container, address, now)

    def _main_finished(self, pod: Json) -> bool:
        policy = pod["spec"].get("restartPolicy") or "Always"
        return all(self._is_finished(c, policy) for c in pod["spec"]["containers"])

    def _start(self, pod: Json, container: Json, address: str, now: float) -> float | None:
        """Start a container and its probes. Returns the retry delay in seconds if that fails.

        A Python program may be forked from a server that imports its modules in advance. While that server is
        still importing, this returns None without starting anything, and the worker is woken afterwards.
        """
        name, state = container["name"], self.states[container["name"]]
        spec = process_spec.build(self.deps, self._volumes, pod, container, address)
        if isinstance(spec, process_spec.StartFailure):
            self._report_failure(pod, name, state, spec)
            return containers.RETRY_S
        if loading := self.deps.supervisor.preload(spec):
            loading.add_done_callback(lambda _: self.wakeup.set())
            return None
        status = self.deps.supervisor.status(spec.name)
        if status is not None and containers.has_ended(status):
            state.last = containers.terminated_state(status, state.reason)
        try:
            if status is None:
                self.deps.supervisor.create(spec)
            else:
                self.deps.supervisor.start(spec.name, spec)
        except (OperationFailed, OSError) as error:
            why = error.why if isinstance(error, OperationFailed) else str(error)
            state.due_at = now + containers.RETRY_S
            self._report_failure(
                pod, name, state, process_spec.StartFailure("RunContainerError", why, f"Error: {why}")
            )
            return containers.RETRY_S
        state.reason, state.last_warnings, state.waiting = "", {}, ("ContainerCreating", "")
        state.image = container["image"]
        self._note(pod, name, "Created", f"Created container: {name}")
        self._note(pod, name, "Started", f"Started container {name}")
        self._prober.begin(pod, ProbeTarget(self.deps.supervisor, spec.name, container, address), state)
        return None

    def _report_failure(
        self, pod: Json, name: str, state: ContainerState, why: process_spec.StartFailure
    ) -> None:
        state.waiting = (why.reason, why.message)
        self._warn(pod, name, "Failed", why.event_message)
        if why.reason == process_spec.NO_IMAGE:
            self._warn(pod, name, "BackOff", why.message)

    def _terminate(self, pod: Json | None) -> bool:
        """Begin to stop a deleted pod's containers, and return whether all of them have exited.

        Once they have, the Pod object is removed too. *pod* is None if the object is already gone.
        """
        known = pod or self._pod
        grace_s = _last_grace_s(pod, known)
        self._prober.end_all()
        for container in all_containers(known) if known is not None else ():
            if known is not None and self._terminator.begin(known, container, grace_s):
                self._note(known, container["name"], "Killing", f"Stopping container {container['name']}")
        if self._terminator.deadlines or self._running():
            return False
        if pod is not None:
            self._init_states(pod)
            self._publish_last(pod)
            self.deps.objects.delete(PODS, self._reload_or(pod), grace_s=0)
        return True

    def _reload_or(self, pod: Json) -> Json:
        return self.deps.pod(self.name, self.namespace) or pod

    def _publish_last(self, pod: Json) -> None:
        """Write the final status of a deleted pod if a finalizer keeps the Pod object visible.

        The status is written only if the pod has an IP address and at least one container was created.
        """
        for state in self.states.values():
            state.ready = state.started = False
        address = dig(pod, "status", "podIP")
        known = any(self.status_of(c["name"]) is not None for c in all_containers(pod))
        if address and known and pod["metadata"].get("finalizers"):
            self._publish(pod, PodAddresses(self.deps.address, address))

    def _running(self) -> list[str]:
        own = [s for s in self.deps.supervisor.statuses() if s.name.startswith(f"{self.uid}.")]
        return [s.name for s in own if containers.is_running(s)]

    async def _clear(self) -> None:
        """Remove the pod's process records, address and directory."""
        for status in self.deps.supervisor.statuses():
            if status.name.startswith(f"{self.uid}."):
                await self.deps.supervisor.remove(status.name, 0.0)
        self.deps.pod_ips.pop(self.uid, None)
        shutil.rmtree(self.deps.pod_folder(self.uid), ignore_errors=True)

    def _publish(self, pod: Json, addresses: PodAddresses) -> None:
        """Write the pod's status if it has changed."""
        now = self.deps.now()
        self._init_states(pod)
        initial = [self._entry(pod, c, now, first=True) for c in pod["spec"].get("initContainers") or []]
        main = [self._entry(pod, c, now) for c in pod["spec"]["containers"]]
        status = pod_status.status(pod, addresses, initial, main, self.deps.cluster.now())
        self.deps.objects.put_status(PODS, pod, status)

    def _entry(self, pod: Json, container: Json, now: float, *, first: bool = False) -> Json:
        own = policy = pod["spec"].get("restartPolicy") or "Always"
        if first:
            over = self._main_finished(pod) if pod_status.is_sidecar(container) else policy == "Never"
            own = "Never" if over else ("Always" if pod_status.is_sidecar(container) else "OnFailure")
        name = container["name"]
        status, state = self.status_of(name), self.states[name]
        entry = containers.describe(container, status, own, state, now)
        ended = entry["state"].get("terminated")
        if first and ended is not None:
            entry["ready"] = ended["exitCode"] == 0
        return entry

    def _note(self, pod: Json, container: str, reason: str, message: str) -> None:
        self.deps.recorder.note(pod, reason, message, path=_path(pod, container))

    def _warn(self, pod: Json, container: str, reason: str, message: str) -> None:
        """Record a Warning event for a container, unless its last one for *reason* had the same message."""
        last = self.states[container].last_warnings
        if last.get(reason) != message:
            last[reason] = message
            self.deps.recorder.warn(pod, reason, message, path=_path(pod, container))


def _last_grace_s(pod: Json | None, known: Json | None) -> float:
    """Return the seconds that a deleted pod's containers get between SIGTERM and SIGKILL.

    That is 0 if `fault kill` annotated the pod, 2 if the Pod object is already gone, and otherwise its
    deletion grace period. *pod* is None once the object is gone, and *known* is its last known state.
    """
    if dig(known or {}, "metadata", "annotations", KILL_ANNOTATION) == "true":
        return 0.0
    return float(dig(pod, "metadata", "deletionGracePeriodSeconds") or 0) if pod else _FORCED_GRACE_S


def _grace_s(pod: Json) -> float:
    return float(pod["spec"].get("terminationGracePeriodSeconds") or 0)


def _path(pod: Json, container: str) -> str:
    names = [c["name"] for c in pod["spec"].get("initContainers") or []]
    kind = "initContainers" if container in names else "containers"
    return f"spec.{kind}{{{container}}}"
