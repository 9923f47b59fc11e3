"""End the faults of an attached Compose project, which Compose may have changed meanwhile."""

import threading
import time
from collections.abc import Collection, Mapping

from forge.app.attach.container_runs import lapse, target_key, with_container
from forge.app.attach.lookup import refresh
from forge.app.attach.restart import start_order
from forge.app.journal import Journal
from forge.app.lab import LocatedLab
from forge.app.readiness.services import ServiceTarget, await_service
from forge.app.readiness.waits import Waits
from forge.app.reconcile.link_sync import LinkSync
from forge.errors import ForgeError, OperationFailed
from forge.host.engine.attached_host import AttachedHost, is_healthy
from forge.host.engine.models import ContainerInfo
from forge.plan.attached_lab import desired_resources
from forge.plan.attachment import Attachment, address_changes
from forge.plan.faults.records import Fault
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.shutdown import report_forced_end
from forge.plan.values import Change, Condition, Key, Verb

_ENGINE_CHECK_S = 60.0
_POLL_S = 0.25


class ContainerRestore:
    """Starts or unpauses the containers of an attached Compose project whose faults are ending.

    The first call of `finish` resumes all containers, and each call then waits for one of them, because a
    service may become healthy only once another that it needs is back. The caller holds the lab's lock.
    """

    def __init__(
        self, lab: LocatedLab, host: AttachedHost, journal: Journal, links: LinkSync, keys: Collection[Key]
    ) -> None:
        self._lab = lab
        self._host = host
        self._journal = journal
        self._links = links
        self._faults = [one for one in journal.state.faults if one.key in keys and one.key.kind == "service"]
        self._faults_remain = any(fault.key not in keys for fault in journal.state.faults)
        self._lock = threading.Lock()
        self._results: dict[Key, bool | ForgeError] | None = None
        self.notes: list[str] = []
        """Warnings about the restored containers, such as a changed address."""

    def finish(self, key: Key, context: ApplyContext, timeout_s: float) -> None:
        """End one service's fault, and wait until the service is healthy. Raises ForgeError.

        The wait is skipped while other faults remain, or if Forge did not have to resume the container.
        """
        with self._lock:
            if self._results is None:
                self._results = self._resume_all()
        result = self._results[key]
        if isinstance(result, ForgeError):
            raise result
        # While other faults last, a service may stay unhealthy, for example without its quorum.
        if result and not self._faults_remain:
            self._await_healthy(key, context, timeout_s)

    def _resume_all(self) -> dict[Key, bool | ForgeError]:
        """Start or unpause the container of each ending fault, and remove those faults from the state.

        Return for each service whether Forge had to resume its container, or the error. A fault whose
        container cannot be resumed stays active.
        """
        before = self._attachment()
        results: dict[Key, bool | ForgeError] = {}
        for fault in sorted(self._faults, key=lambda one: start_order(before.container(one.target.name))):
            try:
                results[fault.key] = self._resume(fault)
                self._restart_sidecars(fault.key)
            except ForgeError as error:
                results[fault.key] = error
            else:
                self._journal.remove_fault(fault)
        refresh(self._lab)
        for container in self._attachment().containers:
            earlier = before.container(container.name)
            if earlier is not None and earlier.id == container.id:
                self.notes += address_changes(earlier, container)
        return results

    def _attachment(self) -> Attachment:
        return self._lab.required_attachment()

    def _resume(self, fault: Fault) -> bool:
        """Unpause or start the container that the fault halted, and return whether that was done.

        A container that someone else has removed, replaced or started meanwhile is left alone.
        """
        containers = self._host.containers()
        if lapse(fault, containers):
            return False
        container = containers[fault.key]
        owner = self._network_owner(container, containers)
        if owner is not None and not container.is_up and not containers[owner].is_up:
            why = f"it uses the network of {owner}, which is not running"
            hint = f"restore both: praxis-forge fault restore {owner.name} {fault.key.name}"
            raise OperationFailed("FG0782", f"cannot restore {fault.key}", why=why, hint=hint)
        observed = self._host.inspect_service(fault.key, container.name)
        if observed is None or container.status == "running":
            return False
        self._host.resume_service(observed)
        if not container.is_up:
            self._keep_network_faults(fault.key)
        return True

    def _keep_network_faults(self, key: Key) -> None:
        """Reapply the rules of a container's active network faults, which it lost when it was restarted."""
        for fault in self._journal.state.faults:
            if fault.traffic and target_key(fault) == key:
                self._journal.replace_fault(with_container(fault, self._host.containers()))
        self._links.after(Change(Verb.START, key))

    def _restart_sidecars(self, restored: Key) -> None:
        """Restart the sidecars that share the network namespace of a container which has started again.

        With `network_mode: container:...`, a sidecar otherwise stays in the old namespace, which has no
        network.
        """
        containers = self._host.containers()
        for key, sidecar in containers.items():
            owner = self._network_owner(sidecar, containers)
            if owner is None or restored not in (key, owner) or sidecar.status != "running":
                continue
            if containers[owner].is_up and (containers[owner].started_at or 0) > (sidecar.started_at or 0):
                report_forced_end(key, self._host.restart(sidecar), self.notes.append)
                self.notes.append(
                    f"{key.name} was restarted too, because it uses the network of {owner.name}"
                )

    @staticmethod
    def _network_owner(sidecar: ContainerInfo, containers: Mapping[Key, ContainerInfo]) -> Key | None:
        return next(
            (key for key, one in containers.items() if sidecar.network_mode == f"container:{one.id}"), None
        )

    def _await_healthy(self, key: Key, context: ApplyContext, timeout_s: float) -> None:
        desired = desired_resources(self._attachment()).get(key)
        if desired is None:
            return
        target = ServiceTarget(self._host, desired, Condition.HEALTHY)
        await_service(target, Waits(context.cancel), timeout_s, context.progress)
        if target.has_check:
            self._await_engine_check(key, context)

    def _await_engine_check(self, key: Key, context: ApplyContext) -> None:
        """Wait up to a minute until the container engine itself reports the container as healthy.

        The engine's health status lags behind Forge's own check, and `compose up --wait` and Traefik rely on
        it. The wait ends without an error on a timeout, or if the container stops.
        """
        deadline = time.monotonic() + _ENGINE_CHECK_S
        has_reported = False
        while time.monotonic() < deadline:
            container = self._host.containers().get(key)
            if container is None or not container.is_up or is_healthy(container):
                return
            if not has_reported:
                context.progress("waiting for the engine's next health check")
                has_reported = True
            if context.cancel.wait(_POLL_S):
                return
