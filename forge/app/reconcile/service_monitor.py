"""Poll a starting service, run its health check and fetch its last log lines."""

from __future__ import annotations

import threading
import time
from dataclasses import replace

from forge.errors import ForgeError
from forge.plan.health_gate import GateResult, GateState, ServiceSample, evaluate_gate
from forge.plan.interfaces.host import Host, ProbeResult
from forge.plan.resources import HealthCheck, ServiceResource
from forge.plan.values import Condition, Key, Observed, Phase
from forge.spec.redaction.logs import LogRedactor

LOG_LINES = 20
"""Log lines shown with a service failure; enough for the end of a traceback."""


class ServiceMonitor:
    """Polls one service, runs its health check and counts failures.

    Probes run in the background, one at a time, so a slow probe does not delay noticing an exit. A passed
    probe counts only if the service is still running afterwards.
    """

    def __init__(self, host: Host, key: Key, resource: ServiceResource, started: float) -> None:
        self._host = host
        self._key = key
        self._resource = resource
        self._begun = started
        self._failures = 0
        self._restarts: int | None = None
        self._next_counted: float | None = None
        self._probing: _BackgroundProbe | None = None
        self._last_detail = ""

    def poll(self, condition: Condition) -> GateResult:
        result, counted = self._result()
        observed = self._host.inspect_service(self._key, self._resource.container)
        now = time.monotonic()
        if observed is not None and self._restarts is None:
            self._restarts = observed.restarts
        restarts = observed.restarts - (self._restarts or 0) if observed is not None else 0
        sample = ServiceSample(observed, now - self._begun, restarts)
        check = self._resource.health
        if condition is Condition.HEALTHY and check is not None and observed is not None and _is_up(observed):
            self._probe(observed, check, now)
            if result is not None and (result.ok or counted):
                sample = ServiceSample(observed, now - self._begun, restarts, result.ok, result.detail)
        gate = evaluate_gate(condition, check, sample, self._failures)
        self._failures = gate.failures
        if gate.state is GateState.WAITING and sample.probe_ok is None and self._last_detail:
            return replace(gate, detail=self._last_detail)
        self._last_detail = gate.detail if sample.probe_ok is False else self._last_detail
        return gate

    def _result(self) -> tuple[ProbeResult | None, bool]:
        """Return the finished probe's result, if any, and whether a failure counts.

        At most one failure counts per interval, so fast polling does not use up `retries`.
        """
        if self._probing is None or not self._probing.ended.is_set():
            return None, False
        probing, self._probing = self._probing, None
        if probing.error is not None:
            raise probing.error
        return probing.result, probing.counted

    def _probe(self, observed: Observed, check: HealthCheck, now: float) -> None:
        if self._probing is not None:
            return
        if self._next_counted is None:
            self._next_counted = now + check.interval_s
        counted = now >= self._next_counted
        if counted:
            self._next_counted = now + check.interval_s
        self._probing = _BackgroundProbe(self._host, observed, self._resource, check, counted=counted)


class _BackgroundProbe:
    """One health probe in its own thread. `ended` is set once `result` or `error` is available."""

    def __init__(
        self,
        host: Host,
        observed: Observed,
        resource: ServiceResource,
        check: HealthCheck,
        *,
        counted: bool,
    ) -> None:
        self.counted = counted
        self.ended = threading.Event()
        self.result: ProbeResult | None = None
        self.error: BaseException | None = None

        def run() -> None:
            try:
                self.result = host.probe(observed, resource, check)
            except BaseException as error:  # noqa: BLE001 - re-raised by the polling thread
                self.error = error
            self.ended.set()

        threading.Thread(target=run, name=f"probe {observed.key}", daemon=True).start()


def _is_up(observed: Observed | None) -> bool:
    return observed is not None and observed.phase is Phase.RUNNING


def last_log_lines(host: Host, key: Key, resource: ServiceResource) -> tuple[str, ...]:
    """Return a service's last log lines with its `env` values redacted."""
    observed = host.inspect_service(key, resource.container)
    if observed is None:
        return ()
    try:
        lines = [line.text for line in host.logs(observed, tail=LOG_LINES)]
    except ForgeError:
        return ()
    places = tuple(mount.target for mount in resource.mounts)  # these paths help with debugging
    values = (secret.reveal() for secret in resource.env.values())
    redactor = LogRedactor(value.encode(errors="replace") for value in values if not value.startswith(places))
    return tuple(redactor.text("\n".join(lines), patterns=False).splitlines())
