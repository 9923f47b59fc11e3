"""Check that restarted programs of the lab's own images stay up, where no probe says that they work."""

from __future__ import annotations

import time

from forge.app.reconcile.rollouts import pods_hint
from forge.app.reconcile.service_monitor import last_log_lines
from forge.errors import Unhealthy
from forge.plan import uptime
from forge.plan.health_gate import GateState, ServiceSample, evaluate_gate
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import ObjectRef
from forge.plan.resources import ServiceResource
from forge.plan.values import Condition, Key, Observed, Phase
from forge.stack.conditions import WaitState
from forge.stack.pod_status import Rollout


class WorkloadUptime:
    def __init__(self, kube: Kube, step: Key, ref: ObjectRef) -> None:
        self.ref = ref
        self._step = step
        self._rollout = Rollout(kube, ref)

    def check(self) -> tuple[WaitState, str]:
        return self._rollout.check_uptime(time.monotonic())

    def failure(self, why: str) -> Unhealthy:
        return self._rollout.failure(why, pods_hint(self._step, self.ref))


class ServiceUptime:
    def __init__(self, host: Host, key: Key, resource: ServiceResource) -> None:
        self._host = host
        self._key = key
        self._resource = resource
        self._uptime = uptime.Uptime()
        self._restarts_before: int | None = None

    def check(self) -> tuple[WaitState, str]:
        live = self._host.inspect_service(self._key, self._resource.container)
        restarts = 0 if live is None else live.restarts
        if self._restarts_before is None:
            self._restarts_before = restarts
        sample = ServiceSample(live, 0.0, restarts - self._restarts_before)
        ended = evaluate_gate(Condition.COMPLETED, None, sample)
        if ended.state is GateState.FAILED:
            return WaitState.FAILED, ended.detail
        run = restarts if live is not None and live.phase is Phase.RUNNING else None
        if ended.state is GateState.READY or self._uptime.has_stayed_up(run, time.monotonic()):
            return WaitState.MET, ""
        return WaitState.WAITING, uptime.WAITING

    def failure(self, why: str) -> Unhealthy:
        return Unhealthy(
            "FG0402",
            f"{self._key} did not stay up",
            why=why,
            hint=f"read its full log with: praxis-forge service logs {self._key.name}",
            changed=True,
            detail=last_log_lines(self._host, self._key, self._resource),
        )


def is_crashing(service: Observed, now: float) -> bool:
    """Whether a service has crashed, or its restart policy has only just brought it back."""
    if service.phase is Phase.RUNNING:
        return service.restarts > 0 and now - (service.started_at or 0.0) < uptime.MIN_UPTIME_S
    return service.phase in (Phase.FAILED, Phase.STARTING)
