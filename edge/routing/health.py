"""The gateway's one judgement of each server, as a state machine over the evidence of its attempts.

    serving   gets work
    busy      works, but sheds load; others are preferred, and it is no reason to pay a third party
    failing   is reachable, but cannot serve the model
    down      cannot be reached

A client's request can cause an error or a long silence at a sound server. Such evidence only makes the server
suspect, and the gateway's own probe decides. Where no probe can be sent, it counts once several tenants have
met it. Until then the state does not change, and only the tenant that met it prefers other servers. If the
gateway has no other tenant, nothing more can be learned, so that tenant may go to a paid API too.

A refusal that blames the request, such as a 400 or 404, never counts against a server, however many tenants
meet it. It can only start a probe. A sound server may refuse the probe too, so that counts only where the
same probe has passed before, or where the server also refuses requests that cannot be at fault. If it
refuses every request that the gateway can think of in the clients' words, those clients go elsewhere.

A server that has claimed to be busy for a while, with nothing running there, is suspect as well.

A server that is not serving is avoided for a while. Then a probe or one request tries it again. Times are
monotonic seconds.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from edge.routing.refusals import BadRequests, RefusalRun

# Grid notices a failure within 3 s; a recovered provider should get traffic almost at once.
BRIEFLY_S: Final = 1.0
_AFTER_ERRORS_S: Final = 5.0
_AFTER_SILENCE_S: Final = 10.0
_AFTER_CONTROLS_S: Final = 30.0
_MAX_TRIAL_S: Final = 10.0
_ERRORS_IN_A_ROW: Final = 5
_ABANDONED_IN_A_ROW: Final = 3


class State(StrEnum):
    """What a server can do. The values are metric labels and log fields."""

    SERVING = "serving"
    BUSY = "busy"
    FAILING = "failing"
    DOWN = "down"


class Result(StrEnum):
    """What one attempt shows about its server."""

    SUCCESS = "success"  # a whole answer
    SHED = "shed"  # a refusal that names load as its reason
    UNAVAILABLE = "unavailable"  # a 503 without a known reason
    NOT_READY = "not_ready"  # it is loading the model, or a provider gateway does not serve the candidate
    UNAUTHORIZED = "unauthorized"  # it refuses the gateway's own credential
    NO_CREDIT = "no_credit"  # it refuses for the gateway's account, such as an empty balance
    REFUSED = "refused"  # a refusal that blames the request
    ERROR = "error"
    SILENCE = "silence"  # no answer or event within the timeout
    ABANDONED = "abandoned"  # the client left before any answer or event
    UNREACHABLE = "unreachable"
    CIRCUIT_OPEN = "circuit_open"  # not sent, after failures that clients' requests may have caused


@dataclass(slots=True)
class AttemptReport:
    """The outcome of one attempt.

    cause: a few words for the log.
    has_other_requests: other requests are open at the server.
    may_be_working: a request that was sent earlier is still open there, or the gateway cannot know.
    can_probe: the gateway can test the server with a request of its own.
    retry_after_s: the wait that the server asked for; 0 if none.
    is_only_tenant: the gateway has seen no other tenant.
    """

    result: Result
    cause: str
    sent_at: float
    tenant: str | None = None
    has_other_requests: bool = False
    can_probe: bool = False
    retry_after_s: float = 0.0
    is_only_tenant: bool = False
    may_be_working: bool = False


@dataclass(slots=True)
class UnconfirmedFailure:
    """One tenant's reason to prefer other servers: it met a failure that nothing has confirmed yet.

    is_final: no other tenant could confirm it and no probe refute it, so for this tenant it is failing.
    """

    since: float
    until: float
    avoid_s: float
    is_final: bool


class ServerHealth:
    """The state of one model at one cluster, or of a whole cluster if `model` is empty.

    suspicion: the evidence that a probe has yet to confirm or refute.
    unconfirmed: the failures that nothing has confirmed, by the tenant that met them.
    is_circuit_open: an open circuit keeps requests away, so only a probe can notice that it is unreachable.
    refuses_probes: it takes the probe for a bad request, so clients' requests have to decide.
    passed_probes: the paths at which it has ever answered a probe.
    good_path: the path at which it last succeeded, and so where a probe goes.
    avoid_until: when it may be tried again.
    listed_at: since when Grid had reported it as up, at its last failure.
    progress_at: when it last began or completed an answer.
    """

    def __init__(self, cluster: str, model: str) -> None:
        self.cluster = cluster
        self.model = model
        self.state = State.SERVING
        self.cause = ""
        self.suspicion: Result | None = None
        self.unconfirmed: dict[str | None, UnconfirmedFailure] = {}
        self.is_circuit_open = False
        self.refuses_probes = False
        self.passed_probes: set[bytes] = set()
        self.good_path = b""
        self.avoid_until = 0.0
        self.listed_at = 0.0
        self.progress_at = -math.inf
        self._failed_at = -math.inf
        self._probed_at = -math.inf
        self._probe_refused_at = -math.inf
        self._avoid_s = 0.0
        self._asked_for_time = False
        self._errors = 0
        self._abandoned = 0
        self._erring_tenant: str | None = None
        self._several_tenants_erred = False
        self._refusals = RefusalRun()
        self._bad_requests = BadRequests()
        self._has_one_witness = False

    @property
    def is_troubled(self) -> bool:
        return self.state is not State.SERVING or self.suspicion is not None or bool(self.unconfirmed)

    @property
    def holds_requests(self) -> bool:
        """Whether requests should wait for the probe. Clients' mistakes or an old error are too weak."""
        if self.suspicion is None:
            return False
        return self.suspicion not in (Result.ABANDONED, Result.REFUSED, Result.CIRCUIT_OPEN)

    @property
    def awaits_client(self) -> bool:
        """Whether it is failing for refused control requests, which a client's success may yet refute."""
        return self._bad_requests.include_controls and self.state is State.FAILING

    def wants_opinion_of(self, tenant: str | None) -> bool:
        """Whether it is failing only for the refusals of another tenant, which was the only one then."""
        return self._has_one_witness and self.awaits_client and tenant not in self._bad_requests.tenants

    def unconfirmed_failure(self, tenant: str | None, now: float) -> UnconfirmedFailure | None:
        failure = self.unconfirmed.get(tenant)
        if failure is None or now >= failure.until:
            return None
        return failure

    def observe(self, report: AttemptReport, now: float) -> None:
        """Take the outcome of a client's request."""
        result = report.result
        self.is_circuit_open = result is Result.CIRCUIT_OPEN
        self._count_refusal(report, now)
        if result is Result.SUCCESS:
            self.progress(report.sent_at, now, is_complete=True)
        elif self._refuses_everything(report, now):
            self._suspect(report, now, _AFTER_SILENCE_S)
        elif result is Result.REFUSED:
            self._observe_bad_request(report, now)
        elif result is Result.UNREACHABLE:
            self._avoid(State.DOWN, report, now, BRIEFLY_S)
        elif result is Result.SHED:
            self._avoid(State.BUSY, report, now, BRIEFLY_S)
        elif result is Result.NOT_READY:
            self._avoid(State.FAILING, report, now, BRIEFLY_S)
        elif result is Result.UNAUTHORIZED or result is Result.NO_CREDIT:
            self._observe_refused_account(report, now)
        elif result is Result.UNAVAILABLE:
            self._observe_unavailable(report, now)
        elif result is Result.ERROR:
            self._observe_error(report, now)
        elif result is Result.CIRCUIT_OPEN:
            self._observe_open_circuit(report, now)
        elif self.progress_at <= report.sent_at:  # otherwise only this request was slow
            self._observe_no_answer(report, now)

    def progress(self, sent_at: float, now: float, *, is_complete: bool) -> None:
        """Note a good answer or its start. One that was asked for before a failure does not undo it."""
        self.progress_at = now
        self.is_circuit_open = False
        self._abandoned = 0
        if is_complete:
            self._errors = 0
            self._refusals.reset()
            self._bad_requests.restart_count()
            self.suspicion = None
            self.refuses_probes = False
            self._bad_requests.refute()
        if self.unconfirmed:
            self.drop_unconfirmed(sent_at)
        if self.state is State.SERVING:
            return
        is_newer = sent_at >= self._failed_at
        if self.state is not State.BUSY:
            if is_newer and is_complete:  # an error may yet follow a good start
                self.restore("answered")
            return
        if is_newer or (is_complete and not self._asked_for_time):
            self.avoid_until = now
            self._asked_for_time = False
        # Under lasting load, refusals and answers alternate. That is one busy spell.
        if is_newer and now - self._failed_at >= BRIEFLY_S:
            self.restore("answered")

    def clear(self, cause: str) -> None:
        """End a suspicion or a failure, because the gateway's own probe did not confirm it."""
        self._end_suspicion()
        if self.state is State.FAILING:
            self.restore(cause)

    def probe_passed(self, path: bytes) -> None:
        self.passed_probes.add(path)
        self._refusals.reset()
        self.refuses_probes = False
        self._bad_requests.refute()
        self.clear("passed a probe")

    def controls_refused(self, failure: AttemptReport, now: float) -> None:
        """Avoid a server that seems to refuse everybody. One witness among several moves only itself."""
        if not self._bad_requests.tenants:  # it has answered meanwhile
            return
        self.refuses_probes = True
        self._bad_requests.include_controls = True
        if failure.is_only_tenant or len(self._bad_requests.tenants) > 1:
            self.unconfirmed.clear()
            self._avoid(State.FAILING, failure, now, _AFTER_CONTROLS_S)
            self._has_one_witness = len(self._bad_requests.tenants) == 1
            return
        for tenant in self._bad_requests.tenants:
            self.unconfirmed[tenant] = UnconfirmedFailure(
                now, now + _AFTER_SILENCE_S, _AFTER_SILENCE_S, is_final=True
            )

    def probe_failed(self, failure: AttemptReport, now: float) -> None:
        """Take the failure of the gateway's own probe, which no client can have caused."""
        if failure.result is Result.REFUSED:
            self._probe_refused(now)
            return
        self._end_suspicion()
        self.avoid_until = now
        if failure.result is Result.SHED and not self._refuses_everything(failure, now):
            self._avoid(State.BUSY, failure, now, BRIEFLY_S)
        else:
            self._avoid(State.FAILING, failure, now, _AFTER_ERRORS_S)

    def drop_unconfirmed(self, until: float) -> None:
        """Forget the unconfirmed failures that arose up to the time *until*."""
        self.unconfirmed = {
            tenant: failure for tenant, failure in self.unconfirmed.items() if failure.since > until
        }

    def start_trial(self, now: float, tenant: str | None = None) -> None:
        """Hold other requests back while one tries an avoided server."""
        failure = self.unconfirmed.get(tenant)
        if failure is not None:
            failure.until = max(failure.until, now + min(failure.avoid_s, _MAX_TRIAL_S))
        if self.state is State.SERVING or (self.state is State.BUSY and not self._asked_for_time):
            return
        self.avoid_until = max(self.avoid_until, now + min(self._avoid_s, _MAX_TRIAL_S))

    def mark_down(self, cause: str, now: float) -> None:
        """Avoid a cluster whose health checks fail, until `restore`."""
        self._avoid(State.DOWN, AttemptReport(Result.UNREACHABLE, cause, now), now, math.inf)

    def restore(self, cause: str) -> None:
        self.state = State.SERVING
        self.cause = cause
        self.avoid_until = 0.0

    def _end_suspicion(self) -> None:
        self.suspicion = None
        self.unconfirmed.clear()
        self._errors = 0
        self._abandoned = 0

    def _count_refusal(self, report: AttemptReport, now: float) -> None:
        result = report.result
        if result is Result.ABANDONED or result is Result.SILENCE:  # that request was running
            self._refusals.reset()
        elif result not in (Result.SUCCESS, Result.REFUSED, Result.UNREACHABLE, Result.CIRCUIT_OPEN):
            self._refusals.add(now)

    def _refuses_everything(self, report: AttemptReport, now: float) -> bool:
        """Return whether a refusal that blames load is no longer believed."""
        if report.result not in (Result.SHED, Result.UNAVAILABLE) or report.may_be_working:
            return False
        return self._refusals.is_long(now)

    def _observe_bad_request(self, report: AttemptReport, now: float) -> None:
        """Ask for a probe after several in a row, since the server may be refusing everybody."""
        self._bad_requests.add(report.tenant)
        if self._bad_requests.include_controls:
            self.controls_refused(report, now)
            return
        if self.refuses_probes and now - self._probe_refused_at < _AFTER_ERRORS_S:
            return
        if report.can_probe and self.suspicion is None and self._bad_requests.call_for_probe:
            self._bad_requests.restart_count()
            self.suspicion = Result.REFUSED

    def _probe_refused(self, now: float) -> None:
        """Leave the judgement to clients' requests, since this server has never accepted the probe."""
        self.suspicion = None
        if self.state is State.FAILING and not self.refuses_probes:
            self.avoid_until = now
        self.refuses_probes = True
        self._probe_refused_at = now

    def _observe_refused_account(self, report: AttemptReport, now: float) -> None:
        """A client's header can cause a 401, and its output limit a 402, so get a second opinion if any."""
        if report.can_probe or not report.is_only_tenant:
            self._suspect(report, now, _AFTER_SILENCE_S)
        else:
            self._avoid(State.FAILING, report, now, _AFTER_SILENCE_S)

    def _observe_unavailable(self, report: AttemptReport, now: float) -> None:
        works_for_others = report.has_other_requests or self.progress_at > report.sent_at
        if works_for_others and self.state is not State.FAILING:
            self._avoid(State.BUSY, report, now, BRIEFLY_S)
        else:
            self._suspect(report, now, BRIEFLY_S)

    def _observe_open_circuit(self, report: AttemptReport, now: float) -> None:
        """The breaker keeps away the further errors that would call for a probe, so ask for one now."""
        if not report.can_probe or self.suspicion is not None or self.state is State.FAILING:
            return
        has_recent_news = now - max(self.progress_at, self._probed_at) < _AFTER_ERRORS_S
        if self._errors > 0:
            self.suspicion = Result.ERROR
        elif not has_recent_news:
            self.suspicion = Result.CIRCUIT_OPEN
        else:
            return
        self._probed_at = now

    def _observe_error(self, report: AttemptReport, now: float) -> None:
        if self._errors == 0:
            self._erring_tenant = report.tenant
            self._several_tenants_erred = False
        elif report.tenant != self._erring_tenant:
            self._several_tenants_erred = True
        self._errors += 1
        keeps_failing = self._errors >= _ERRORS_IN_A_ROW or self.state is State.FAILING
        if not keeps_failing:
            return
        if report.can_probe or report.is_only_tenant:
            self._suspect(report, now, _AFTER_ERRORS_S)
        elif self._several_tenants_erred:
            self._avoid(State.FAILING, report, now, _AFTER_ERRORS_S)

    def _observe_no_answer(self, report: AttemptReport, now: float) -> None:
        if report.result is Result.SILENCE:
            self._suspect(report, now, _AFTER_SILENCE_S)
            return
        self._abandoned += 1
        if report.can_probe and self._abandoned >= _ABANDONED_IN_A_ROW and self.suspicion is None:
            self.suspicion = Result.ABANDONED

    def _suspect(self, report: AttemptReport, now: float, avoid_s: float) -> None:
        """Take a failure that the request itself may have caused."""
        has_other_witness = any(tenant != report.tenant for tenant in self.unconfirmed)
        is_final = report.is_only_tenant and not report.can_probe
        is_everyone = is_final and report.tenant is None  # without keys, all clients are one tenant
        is_confirmed = has_other_witness or is_everyone or self.state is State.FAILING
        if is_confirmed and not report.can_probe:
            self.unconfirmed.clear()
            self._avoid(State.FAILING, report, now, avoid_s)
            return
        avoid_s = report.retry_after_s or avoid_s
        self.unconfirmed[report.tenant] = UnconfirmedFailure(now, now + avoid_s, avoid_s, is_final)
        if report.can_probe and self.suspicion is not Result.SILENCE:
            self.suspicion = report.result

    def _avoid(self, state: State, report: AttemptReport, now: float, default_s: float) -> None:
        self._has_one_witness = False
        self._asked_for_time = report.retry_after_s > 0
        self._avoid_s = report.retry_after_s or default_s
        self._failed_at = now
        self.avoid_until = max(self.avoid_until, now + self._avoid_s)
        self.state = state
        self.cause = report.cause
