"""Wait until a service listens behind its published ports, where the runtime can tell."""

import time
from collections.abc import Collection

from forge.errors import Unhealthy
from forge.plan.interfaces.host import Host
from forge.plan.network.listeners import Listener, mix_up, unserved
from forge.plan.readiness.states import Cause, Program, Verdict
from forge.plan.resources import ServiceResource
from forge.plan.values import Key


class PortsTarget:
    """Readiness check that a service listens on its published ports.

    It also fails if the lab has connected to an unrelated program on one of the service's ports.

    Args:
        host: The lab's runtime.
        key: The service.
        service: The service's definition. If it has a health check or is a job, its ports are not awaited.
        patience_s: How long to wait for the other ports once the service listens on one, since it may never
            use them.
    """

    def __init__(self, host: Host, key: Key, service: ServiceResource, patience_s: float) -> None:
        self.owner = key
        self._host = host
        self._service = service
        self._patience_s = patience_s
        self._listening_since: float | None = None

    def __str__(self) -> str:
        return str(self.owner)

    def observe(self) -> Program:
        return self.describe(self._host.listeners(self.owner))

    def describe(self, listeners: Collection[Listener] | None) -> Program:
        if listeners is None:
            return Program()
        if why := mix_up(listeners):
            return Program(controller=Verdict(Cause.ENDED, why))
        missing = unserved(self._service, listeners)
        if not missing or self._service.health is not None or self._service.is_job:
            return Program()
        if listeners:
            self._listening_since = self._listening_since or time.monotonic()
            if time.monotonic() - self._listening_since >= self._patience_s:
                return Program()
        reason = f"it does not listen on its published port {missing[0].container}"
        return Program(controller=Verdict(Cause.STARTING, reason, is_not_listening=True))

    def failure(self, verdict: Verdict) -> Unhealthy:
        what = f"{self.owner} did not come up"
        hint = f"correct its `ports`, or read its log with: praxis-forge service logs {self.owner.name}"
        if verdict.cause is Cause.ENDED:
            what = f"the lab uses another program in place of {self.owner}"
            hint = "run `praxis-forge stop`; then end that program, or give the lab another port"
        return Unhealthy("FG0402", what, why=verdict.reason, hint=hint, changed=True)
