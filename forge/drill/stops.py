"""Wait for a stopped target to come back, and find the addresses that its stop has changed."""

import time
from collections.abc import Collection, Mapping

from forge.app.attach.lookup import refresh
from forge.drill.rig import POLL_S, Rig
from forge.drill.targets import Target
from forge.fault_run import health
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import SLOW_RECOVERY_S, START_S, hold
from forge.plan.attachment import ProjectContainer, address_changes
from forge.plan.faults.records import parse
from forge.stack.pods.pod_containers import workload_of

_CRASH_LOOP = 3
_STATUS_S = 1.0


def why_not_back(rig: Rig, target: Target) -> str:
    """Wait until a target is healthy and listens on the ports that were called. Return why not, or ""."""
    name = target.part.name
    graph = rig.baseline.graph
    calls = {call for call in graph.calls if call.callee == name}
    called = {call.port for call in calls - graph.presumed or calls}
    limit_s = min(rig.timeout_s, max(START_S, rig.judge.timing.recovery_s))
    began = time.time()
    has_noted = False
    while True:
        ailing = [one for one in rig.judge.ailments() if one.name == name]
        closed = called - rig.meter.read().snapshot.listening.get(name, frozenset())
        if not ailing and not closed:
            return ""
        why = rig.judge.mask(ailing[0].text) if ailing else f"it does not listen on the port {min(closed)}"
        crashes = health.restart_counts(rig.judge.last_status).get(name, 0)
        if any(one.has_exited for one in ailing) or (ailing and crashes >= _CRASH_LOOP):
            return why
        waited_s = time.time() - began
        if waited_s >= limit_s:
            return f"{why} after {limit_s:g} s"
        if waited_s >= SLOW_RECOVERY_S and not has_noted:
            rig.note(f"waiting up to {limit_s:g} s for {target.label} to start: {why}")
            has_noted = True
        hold(_STATUS_S if has_noted else POLL_S)


class Addresses:
    """The addresses of an attached project's containers and of a target's pods, before a stop.

    The services of a lab keep their addresses and ports.
    """

    def __init__(self, rounds: Rounds, target: Target) -> None:
        self._rounds = rounds
        self._target = target
        self._containers = self._read_containers()
        self._pods = self._read_pods()

    def changes(self) -> list[str]:
        """Return a sentence for each address and published port that is different now."""
        found = []
        for name, container in self._read_containers().items():
            found += address_changes(self._containers.get(name, container), container)
        pods = self._read_pods()
        if pods and pods != self._pods:
            now, before = ", ".join(pods), ", ".join(self._pods)
            found.append(f"the pods of {self._target.label} came back at {now} instead of {before}")
        return found

    def _read_containers(self) -> Mapping[str, ProjectContainer]:
        refresh(self._rounds.located)
        attachment = self._rounds.located.attachment
        return {one.name: one for one in attachment.containers} if attachment else {}

    def _read_pods(self) -> Collection[str]:
        if not self._target.part.is_workload:
            return ()
        workload = parse(self._target.part.name)
        addresses = []
        for pod in self._rounds.lab.objects(workload.cluster, "pods", namespace=workload.namespace):
            if workload_of(pod) == (workload.kind, workload.name) and pod["status"].get("podIP"):
                addresses.append(pod["status"]["podIP"])
        return sorted(addresses)
