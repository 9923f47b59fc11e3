"""Run a pod's probes and act on their results.

Readiness changes wake the pod worker. A failed liveness or startup probe stops the container, and the restart
policy then applies.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.node.kubelet.containers import ContainerState
from forge.embedded.node.kubelet.dependencies import KubeletDependencies
from forge.embedded.node.kubelet.termination import ContainerTerminator
from forge.embedded.node.objects import name_of
from forge.embedded.node.probes import handlers
from forge.embedded.node.probes.handlers import ProbeTarget
from forge.embedded.node.probes.thresholds import ProbeKind, ProbeState, was_counted
from forge.probes.result import ProbeResult

log = logging.getLogger("forge.embedded.node.rounds")  # a stable name: it appears in the JSON log
_HOOK_S = 60.0


@dataclass(slots=True)
class PodProber:
    """Runs the postStart hooks and probes of one pod's containers, and acts on the results.

    `changed` is called when a container's readiness changes or its startup probe passes.
    """

    deps: KubeletDependencies
    group: asyncio.TaskGroup
    terminator: ContainerTerminator
    changed: Callable[[], None]
    _tasks: dict[str, asyncio.Task[None]] = field(default_factory=dict)

    def begin(self, pod: Json, target: ProbeTarget, state: ContainerState) -> None:
        """Start the postStart hook and probes of a newly started container."""
        container = target.container
        state.started = "startupProbe" not in container
        state.ready = state.started and "readinessProbe" not in container
        self._tasks[container["name"]] = self.group.create_task(self._watch(pod, target, state))

    def end(self, container: str) -> None:
        task = self._tasks.pop(container, None)
        if task is not None:
            task.cancel()

    def end_all(self) -> None:
        for name in list(self._tasks):
            self.end(name)

    async def _watch(self, pod: Json, target: ProbeTarget, state: ContainerState) -> None:
        """Run the probes, logging unexpected errors so that they cannot stop the node."""
        try:
            await self._run(pod, target, state)
        except Exception:
            facts = {"pod": name_of(pod), "container": target.container["name"]}
            log.exception("probes failed", extra=facts)

    async def _run(self, pod: Json, target: ProbeTarget, state: ContainerState) -> None:
        container = target.container
        start = dig(container, "lifecycle", "postStart")
        if start:
            why = await handlers.hook(target, start, _HOOK_S)
            if why:
                message = f"PostStartHook failed: {why}"
                self.deps.recorder.warn(pod, "FailedPostStartHook", message, path=_path(container))
                self._restart(pod, container, state, message, "start hook")
                return

        def report(kind: ProbeKind, before: ProbeState, after: ProbeState, verdict: ProbeResult) -> None:
            self._on_result(pod, container, state, kind, before, after, verdict)

        await handlers.watch(target, report)

    def _on_result(
        self,
        pod: Json,
        container: Json,
        state: ContainerState,
        kind: ProbeKind,
        before: ProbeState,
        after: ProbeState,
        verdict: ProbeResult,
    ) -> None:
        message = f"{kind} probe failed: {verdict.detail}"
        if not verdict.ok and was_counted(before, after):
            self.deps.recorder.warn(pod, "Unhealthy", message, path=_path(container))
        if kind is ProbeKind.READINESS:
            if state.ready != after.passed:
                state.ready = after.passed
                self.changed()
        elif kind is ProbeKind.STARTUP and after.passed:
            state.started = True
            state.ready = "readinessProbe" not in container
            self.changed()
        elif after.failed:
            self._restart(pod, container, state, message, f"{kind.lower()} probe")

    def _restart(self, pod: Json, container: Json, state: ContainerState, why: str, what: str) -> None:
        probe, spec = container.get("livenessProbe") or {}, pod["spec"]
        grace_s = probe.get("terminationGracePeriodSeconds") or spec.get("terminationGracePeriodSeconds")
        state.reason = why
        if self.terminator.begin(pod, container, float(grace_s or 0)):
            message = f"Container {container['name']} failed {what}, will be restarted"
            self.deps.recorder.note(pod, "Killing", message, path=_path(container))


def _path(container: Json) -> str:
    return f"spec.containers{{{container['name']}}}"
