"""Wait for a starting service: poll it, run its health check and fetch its last log lines."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping
from concurrent.futures import Future
from dataclasses import replace
from functools import partial

from forge.app.reconcile.executor import interrupt_error
from forge.app.reconcile.journal import Journal
from forge.errors import ForgeError, Unhealthy
from forge.plan.health_gate import (
    MAX_COMPOSE_RESTARTS,
    MAX_RESTARTS,
    GateResult,
    GateState,
    ServiceSample,
    evaluate_gate,
)
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import HealthCheck, ProbeType, ServiceResource
from forge.plan.runtimes import traits_of
from forge.plan.values import Condition, Desired, Key, Observed, Phase
from forge.probes.result import ProbeResult
from forge.threads import in_background

LOG_LINES = 20
"""Log lines shown with a service failure; enough for the end of a traceback."""
_FIRST_POLL_S = 0.02
_MAX_POLL_S = 0.2
"""Polling starts fast, as most programs start in milliseconds, and always sees an exit within a second."""
_REINSPECT_S = 0.8
_PORT_IN_USE = re.compile("address (already )?in use|EADDRINUSE", re.IGNORECASE)
_SHARED_PORTS = (
    "embedded services share this machine's ports, so a listener on 0.0.0.0 clashes with every other "
    "listener on its port, even a published one: make each service listen on $POD_IP, or use another port"
)


class ServiceGates:
    """Waits for the services of one run, for up to `timeout_s` each.

    faults_remain: the run leaves faults in place, which may keep a service that runs from being healthy.
    """

    def __init__(
        self,
        host: Host,
        journal: Journal,
        desired: Mapping[Key, Desired],
        cancel: Cancel,
        timeout_s: float,
        *,
        faults_remain: bool = False,
    ) -> None:
        self._faults_remain = faults_remain
        self._host = host
        self._journal = journal
        self._desired = desired
        self._cancel = cancel
        self._timeout_s = timeout_s

    def await_gate(self, key: Key, condition: Condition, progress: Progress) -> None:
        """Block until a service meets *condition*.

        Raises Unhealthy FG0402 with its last log lines if it fails, or Interrupted if the run is cancelled.
        """
        desired = self._desired[key]
        resource = desired.resource
        if not isinstance(resource, ServiceResource):
            return
        gate = self._wait(key, resource, condition, progress)
        if gate.state is GateState.FAILED and gate.failures and self._faults_remain:
            self._journal.mark_pending([key])
            return
        if gate.state is GateState.FAILED:
            raise self._unhealthy(key, resource, gate)
        if condition is Condition.HEALTHY or not desired.gated:
            self._journal.mark_ready(key)

    def _wait(
        self, key: Key, resource: ServiceResource, condition: Condition, progress: Progress
    ) -> GateResult:
        started = time.monotonic()
        watch = ServiceMonitor(self._host, key, resource, started)
        poll, reported = _FIRST_POLL_S, ""
        while True:
            gate = watch.poll(condition)
            if gate.state is not GateState.WAITING:
                return gate
            if gate.detail != reported:
                reported = gate.detail
                progress(reported)
            if self._cancel.wait(poll):
                raise interrupt_error(key)
            if time.monotonic() - started > self._timeout_s:
                detail = f"not ready within {self._timeout_s:g} s (--timeout): {reported}"
                return GateResult(GateState.FAILED, detail, gate.failures)
            poll = min(poll * 1.5, _MAX_POLL_S)

    def _unhealthy(self, key: Key, resource: ServiceResource, gate: GateResult) -> Unhealthy:
        lines = last_log_lines(self._host, key, resource)
        hint = f"read its full log with: praxis-forge service logs {key.name}"
        if traits_of(self._journal.state.runtime).uses_loopback and any(map(_PORT_IN_USE.search, lines)):
            hint = f"{_SHARED_PORTS}; {hint}"
        return Unhealthy(
            "FG0402", f"{key} did not come up", why=gate.detail, hint=hint, changed=True, detail=lines
        )


class ServiceMonitor:
    """Polls one service, runs its health check and counts failures.

    Probes run in the background, one at a time, so a slow probe does not delay noticing an exit. A passed
    probe counts only if the service is still running afterwards.
    """

    def __init__(self, host: Host, key: Key, resource: ServiceResource, started: float) -> None:
        self._host = host
        self._key = key
        self._resource = resource
        self._check = resource.health
        self._begun = started
        self._failures = 0
        self._restarts: int | None = None
        self._next_counted: float | None = None
        self._probing: Future[ProbeResult] | None = None
        self._is_counted = False
        self._last_detail = ""
        self._observed: Observed | None = None
        self._observed_at = 0.0

    def poll(self, condition: Condition) -> GateResult:
        result, counted = self._result()
        observed = self._observe(condition, result)
        now = time.monotonic()
        if observed is not None and self._restarts is None:
            self._restarts = observed.restarts
            if self._check is not None and self._check.type is ProbeType.IMAGE:
                self._check = self._host.effective_check(observed, self._check)
        restarts = observed.restarts - (self._restarts or 0) if observed is not None else 0
        sample = ServiceSample(observed, now - self._begun, restarts)
        check = self._check
        if condition is Condition.HEALTHY and check is not None and observed is not None and _is_up(observed):
            self._probe(observed, check, now)
            if result is not None and (result.ok or counted):
                sample = ServiceSample(observed, now - self._begun, restarts, result.ok, result.detail)
        max_restarts = MAX_COMPOSE_RESTARTS if self._resource.compose_defaults else MAX_RESTARTS
        gate = evaluate_gate(condition, check, sample, self._failures, max_restarts)
        self._failures = gate.failures
        if gate.state is GateState.WAITING and sample.probe_ok is None and self._last_detail:
            return replace(gate, detail=self._last_detail)
        self._last_detail = gate.detail if sample.probe_ok is False else self._last_detail
        return gate

    def _observe(self, condition: Condition, result: ProbeResult | None) -> Observed | None:
        """Inspect the service. That starts a process, so it is done less often while only probes fail."""
        is_probing = condition is Condition.HEALTHY and self._check is not None and _is_up(self._observed)
        is_last_try = self._check is not None and self._failures + 1 >= self._check.retries
        may_decide = result is not None and (result.ok or is_last_try)
        is_recent = time.monotonic() - self._observed_at < _REINSPECT_S
        if may_decide or not (is_probing and is_recent):
            self._observed = self._host.inspect_service(self._key, self._resource.container)
            self._observed_at = time.monotonic()
        return self._observed

    def _result(self) -> tuple[ProbeResult | None, bool]:
        """Return the finished probe's result, if any, and whether a failure counts.

        At most one failure counts per interval, so fast polling does not use up `retries`.
        """
        if self._probing is None or not self._probing.done():
            return None, False
        finished = self._probing
        self._probing = None
        return finished.result(), self._is_counted

    def _probe(self, observed: Observed, check: HealthCheck, now: float) -> None:
        if self._probing is not None:
            return
        if self._next_counted is None:
            self._next_counted = now + check.interval_s
        self._is_counted = now >= self._next_counted
        if self._is_counted:
            self._next_counted = now + check.interval_s
        probe = partial(self._host.probe, observed, self._resource, check)
        self._probing = in_background(probe, f"probe {observed.key}")


def _is_up(observed: Observed | None) -> bool:
    return observed is not None and observed.phase is Phase.RUNNING


def last_log_lines(host: Host, key: Key, resource: ServiceResource) -> tuple[str, ...]:
    """Return a service's last log lines, not masked."""
    observed = host.inspect_service(key, resource.container)
    try:
        return tuple(line.text for line in host.logs(observed, tail=LOG_LINES)) if observed else ()
    except ForgeError:
        return ()
