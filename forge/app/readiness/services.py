"""The readiness check for a service: inspect it, run its health check, and report why it failed."""

import time
from collections.abc import Collection
from concurrent.futures import Future, wait
from dataclasses import replace
from functools import partial

from forge.app.readiness.ports import PortsTarget
from forge.app.readiness.single_look import Look
from forge.app.readiness.waits import Awaited, Waits, is_uptime_configured
from forge.errors import ForgeError, Unhealthy
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Progress
from forge.plan.network.listeners import mix_up, working_ports
from forge.plan.readiness.lifetimes import IF_A_JOB, with_exit_judged
from forge.plan.readiness.patience import Decision, Expectation
from forge.plan.readiness.states import (
    MAX_RESTARTS,
    SETTLE_S,
    Cause,
    ContainerState,
    Probe,
    Program,
    Verdict,
    service_state,
)
from forge.plan.reports.status import HealthReport
from forge.plan.resources import HealthCheck, ProbeType, ServiceResource
from forge.plan.values import Condition, Desired, Key, Observed, Phase
from forge.probes.result import ProbeResult
from forge.render.details import detail_text
from forge.spec.lifetime import Lifetime
from forge.spec.redaction.private_keys import SEARCHED_LINES, last_lines
from forge.threads import in_background

LOG_LINES = 20
"""Log lines shown with a service failure; enough for the end of a traceback."""
_MAX_COMPOSE_RESTARTS = 9
"""The number of restarts after which a crashing Compose service fails its readiness wait.

Many such services crash until their database is up. In Docker, this many restarts take 25 s.
"""
_REINSPECT_S = 0.8


class ServiceTarget:
    """Readiness check for a service that must meet a condition, such as healthy or completed.

    Probes run in the background, one at a time, so a slow probe does not delay noticing an exit. A passed
    probe counts only if the service is still running afterwards.

    Args:
        host: The lab's runtime.
        desired: The service.
        condition: The state that the service must reach.
        builds: The IDs of the images that the service may run. If empty, any image is accepted.
        passed: The services that have passed their health check. The waits of one run share this set, and add
            to it.
    """

    def __init__(
        self,
        host: Host,
        desired: Desired,
        condition: Condition,
        builds: Collection[str] = (),
        passed: set[Key] | None = None,
    ) -> None:
        if not isinstance(desired.resource, ServiceResource):
            raise TypeError(f"{desired.key} is not a service")
        self.owner = desired.key
        self.reloaded_at = 0.0
        self.awaits_first_check = False
        """If True, the next `observe` waits briefly for the health check's result before it returns.

        A check that passes quickly then needs no second poll.
        """
        self.failures = 0
        """The number of consecutive failures of the service's health check."""
        self._host = host
        self._desired = desired
        self._resource = desired.resource
        self._condition = condition
        self._builds = builds
        self._passed = set() if passed is None else passed
        self._check = desired.resource.health if condition is Condition.HEALTHY else None
        self._begun = time.monotonic()
        self._next_counted: float | None = None
        self._probing: Future[ProbeResult] | None = None
        self._is_counted = False
        self._result: ProbeResult | None = None
        self._live: Observed | None = None
        self._inspected_at = 0.0

    def __str__(self) -> str:
        return str(self.owner)

    @property
    def has_check(self) -> bool:
        return self._check is not None

    def begin_with(self, live: Observed) -> None:
        """Supply a recent observation of the service, so that the first poll need not inspect it.

        It is ignored if the service has no health check, or uses the one that its image defines.
        """
        if self._check is not None and self._check.type is not ProbeType.IMAGE:
            self._live = live
            self._inspected_at = time.monotonic()

    def observe(self) -> Program:
        """Inspect the service, advance its health check, and return its state for the readiness verdict."""
        awaits_check = self.awaits_first_check
        self.awaits_first_check = False
        program = self._observe_now()
        if awaits_check and self._probing is not None and wait([self._probing], _REINSPECT_S).done:
            return self._observe_now()
        return program

    def _observe_now(self) -> Program:
        self._take_result()
        live = self._inspect()
        if live is None:
            return Program(controller=Verdict(Cause.ENDED, "the service no longer exists"))
        max_restarts = MAX_RESTARTS
        if self._resource.compose_defaults:
            max_restarts = _MAX_COMPOSE_RESTARTS
        elif self._desired.lifetime is Lifetime.JOB and self._resource.max_restarts:
            # The job's own restart policy ends its attempts, so the wait must not give up before that.
            max_restarts = self._resource.max_restarts + 1
        state = replace(_state_of(live, self._host), max_restarts=max_restarts, builds=self._builds)
        if live.phase is not Phase.RUNNING:
            return Program([state])
        if self._condition is Condition.COMPLETED:
            return Program([state], Verdict(Cause.STARTING, "running"))
        if self._check is not None:
            probe, detail = self._probe(live, self._check)
            state = replace(state, probe=probe, detail=detail)
        return Program([state], reloaded_at=self.reloaded_at)

    def failure(self, verdict: Verdict) -> Unhealthy:
        lines = (*self._last_lines(), *self._check_output())
        hint = f"read its full log with: praxis-forge service logs {self.owner.name}"
        if self._check is not None and self.failures >= self._check.retries:
            hint = f"if it is still starting, give its health check a `startPeriod`, such as 1m; {hint}"
        if self._live is not None and (self._live.phase, self._live.exit_code) == (Phase.FAILED, 0):
            rule = "with a port, a health check or `job: false`, it must keep running in the foreground"
            hint = f"{rule}; {IF_A_JOB}; {hint}"
        what = f"{self.owner} did not come up"
        return Unhealthy("FG0402", what, why=verdict.reason, hint=hint, changed=True, detail=lines)

    def _take_result(self) -> None:
        """Record the result of the background health check, if it has ended.

        At most one failure counts per interval, so fast polling does not use up `retries`.
        """
        if self._check is None or self._probing is None or not self._probing.done():
            return
        self._result = self._probing.result()
        self._probing = None
        if self._result.ok:
            self._passed.add(self.owner)
        is_starting = time.monotonic() - self._begun < self._check.start_period_s
        if self._result.ok or self._result.is_delayed or is_starting:
            self.failures = 0
        elif self._is_counted:
            self.failures += 1

    def _inspect(self) -> Observed | None:
        """Return the service as the runtime reports it, or None if it is gone.

        An inspection starts a process. While a running service's health check is still undecided, the
        previous observation is therefore reused for up to `_REINSPECT_S`.
        """
        before = self._live
        if self._check is not None and before is not None and before.phase is Phase.RUNNING:
            may_decide = (
                self._result is not None and self._result.ok
            ) or self.failures >= self._check.retries
            if not may_decide and time.monotonic() - self._inspected_at < _REINSPECT_S:
                return before
        live = self._host.inspect_service(self.owner, self._resource.container)
        self._live = live and self._with_exit_judged(live)
        self._inspected_at = time.monotonic()
        # The service has restarted, so the last health check's result is about an earlier run.
        if live is not None and before is not None and live.started_at != before.started_at:
            self._result = None
        if live is not None and self._check is not None and self._check.type is ProbeType.IMAGE:
            self._check = self._host.effective_check(live, self._check)
        return self._live

    def _with_exit_judged(self, live: Observed) -> Observed:
        """Return the observation, marked as failed if the service exited with 0 but must keep running.

        A container that may be a set-up task is allowed to exit once it has passed its health check.
        """
        if live.phase is Phase.COMPLETED and self._desired.lifetime is Lifetime.SERVER_OR_SETUP:
            if self._probing is not None:
                wait([self._probing])
                self._take_result()
            if self.owner in self._passed:
                return live
        return with_exit_judged(live, self._desired.lifetime, None)

    def _probe(self, live: Observed, check: HealthCheck) -> tuple[Probe, str]:
        """Return the health check's status (passed, pending or exhausted) and its last failure message.

        While the status is pending, this starts another check in the background unless one is running.
        """
        if self._result is not None and self._result.ok:
            return Probe.PASSED, ""
        detail = self._result.detail if self._result is not None else ""
        if self.failures >= check.retries and self._desired.gated:
            times = "once" if self.failures == 1 else f"{self.failures} times in a row"
            return Probe.EXHAUSTED, f"failed {times}: {detail}"
        if self._probing is None:
            now = time.monotonic()
            if self._next_counted is None:
                self._next_counted = now + check.interval_s
            self._is_counted = now >= self._next_counted
            if self._is_counted:
                self._next_counted = now + check.interval_s
            probe = partial(self._host.probe, live, self._resource, check)
            self._probing = in_background(probe, f"probe {live.key}")
        return Probe.PENDING, detail

    def _check_output(self) -> tuple[str, ...]:
        """Return the last line that a failed health command printed, below a heading. It is not masked."""
        if self._result is None or self._result.ok or not self._result.output.strip():
            return ()
        return ("its health check printed:", *last_lines(self._result.output.strip().splitlines(), 1))

    def _last_lines(self) -> tuple[str, ...]:
        if self._live is None:
            return ()
        try:
            log = [line.text for line in self._host.logs(self._live, tail=SEARCHED_LINES)]
        except ForgeError:
            return ()
        return tuple(last_lines(log, LOG_LINES))


def _state_of(live: Observed, host: Host) -> ContainerState:
    """Convert an observed service into the `ContainerState` that `readiness.judge` takes.

    The result includes the time that the service has waited for a CPU, which lengthens its required uptime on
    a busy machine. If the user has set FORGE_MIN_UPTIME, that wait is given as 0, so that their value applies
    as it is.
    """
    state = service_state(live, detail_text(live.detail))
    return replace(state, cpu_wait_s=0.0 if is_uptime_configured() else host.cpu_wait_s(live))


def service_health(host: Host, desired: Desired | None, live: Observed, look: Look) -> HealthReport:
    """Check a running service's health and ports once, for `status` and the web page.

    The report's `probe` is the result of the check, or says why the service is not ready. It is None if a
    ready service has no health check, or if its health could not be judged.
    """
    listeners = host.listeners(live.key)
    if why := mix_up(listeners or ()):
        return HealthReport(ProbeResult(ok=False, detail=why))
    state = _state_of(live, host)
    result = None
    ports = Program()
    endpoints: tuple[str, ...] = ()
    resource = desired.resource if desired is not None else None
    if isinstance(resource, ServiceResource):
        ports = PortsTarget(host, live.key, resource, patience_s=0.0).describe(listeners)
        if listeners and not resource.image:
            endpoints = tuple(port.endpoint for port in working_ports(resource, listeners))
        if resource.health is not None:
            result = host.probe(live, resource, resource.health)
            state = replace(state, probe=Probe.PASSED if result.ok else Probe.PENDING, detail=result.detail)
    verdict = look.judge(Program([state], ports.controller))
    if verdict.cause is not Cause.NONE:
        failed = ProbeResult(ok=False, detail=verdict.reason)
        return HealthReport(failed, endpoints=endpoints, is_not_listening=verdict.is_not_listening)
    remarks = (verdict.remark,) if verdict.remark else ()
    return HealthReport(result if verdict.is_judged else None, remarks, verdict.is_judged, endpoints)


def await_service(target: ServiceTarget, waits: Waits, timeout_s: float, progress: Progress) -> None:
    """Wait until a service meets its target's condition, such as healthy, so that dependents may start.

    Raises Unhealthy FG0402, or Interrupted.
    """
    one = Awaited(target, Expectation(is_required=True))
    reported = ""
    if target.has_check:
        target.awaits_first_check = True
        reported = "starting"
        progress(reported)

    def report() -> None:
        nonlocal reported
        reason = "starting" if one.verdict.cause is Cause.TOO_NEW else one.verdict.reason
        if reason != reported and one.decision not in (Decision.DONE, Decision.FAIL):
            progress(reason)
        reported = reason

    waits.wait([one], timeout_s, min(SETTLE_S, waits.min_uptime_s), report)
    if one.decision is Decision.FAIL:
        raise target.failure(one.verdict)
