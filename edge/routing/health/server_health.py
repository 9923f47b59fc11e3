"""Track the health of each server, as a state machine that is driven by the outcomes of requests.

    serving   gets work
    busy      works, but sheds load; others are preferred, and it is no reason to pay a third party
    failing   is reachable, but cannot serve the model
    down      cannot be reached

A client's request can cause an error or a long silence at a healthy server. Such an outcome only makes the
server suspect, and the gateway's own probe decides. If no probe can be sent, the failure counts once several
tenants have met it. Until then the state does not change, and only the tenant that met it prefers other
servers. If the gateway has no other tenant, nothing more can be learned, so that tenant may use a paid API.

Repeated refusals that blame the request, such as a 400, start a probe of that route. If every variant of the
probe is refused in the same words, the server is failing on that route. The server may just need something
that only its clients know. So unless the probe used to pass, clients' requests still try it from time to
time, and move on to another server if they are refused.

A server that has claimed to be busy for a while, with no request running there, is suspect as well.

A server that is not serving is avoided for a while. Then a probe or one request tries it again. A price
changes these rules only where no probe is possible. Times are monotonic seconds.
"""

import math
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from edge.routing.health.refusals import RefusalRun, RouteRecord

# Grid notices a failure within 3 s; a recovered provider should get traffic almost at once.
BRIEFLY_S: Final = 1.0
_AFTER_ERRORS_S: Final = 5.0
_AFTER_SILENCE_S: Final = 10.0
_MAX_TRIAL_S: Final = 10.0
_ERRORS_IN_A_ROW: Final = 5
_ABANDONED_IN_A_ROW: Final = 3
_REFUSED_IN_A_ROW: Final = 3
_MAX_ROUTES: Final = 64
TO_A_PROBE: Final = " to a probe"
"""The text appended to a failure's logged cause when the failed request was a health probe."""


class State(StrEnum):
    """A model server's health state. The values are metric labels and log fields."""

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
    """The outcome of one attempt, as evidence of its server's health.

    cause: a few words for the log, such as `status 503`.
    has_other_requests: True if other requests are open at the server.
    may_be_working: True if an earlier request is still open at the server, or the gateway cannot know.
    can_probe: True if the gateway can test the server with a request of its own.
    retry_after_s: the wait that the server asked for; 0 if none.
    is_only_tenant: True if the gateway has seen no other tenant than this request's.
    is_priced: True if this server already has a price, so a paid fallback is allowed even without a probe.
    is_external: True if the server is a third party's API.
    path: the request's URL path.
    wording: the normalized text of a refusal that blames the request; empty if it cannot be about the server.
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
    is_priced: bool = False
    is_external: bool = False
    path: bytes = b""
    wording: bytes = b""


@dataclass(slots=True)
class UnconfirmedFailure:
    """A failure that one tenant has met and nothing has confirmed. That tenant prefers other servers.

    is_final: True if the server counts as failing for this tenant without waiting for confirmation, for
        example because no probe or other tenant could provide it.
    """

    since: float
    until: float
    avoid_s: float
    is_final: bool


class ServerHealth:
    """The health state of one model at one cluster, or of a whole cluster if `model` is empty.

    suspicion: the kind of failure that a probe has yet to confirm or refute; None if the server is not
    suspect.
    unconfirmed: the failures that nothing has confirmed, by the tenant that met them.
    is_circuit_open: True while an open circuit keeps requests away, so only a probe can find the server down.
    refuses_probes: True if the server rejects the probe as a bad request, so clients' requests have to
    decide.
    passed_probes: the URL paths at which the server has ever answered a probe.
    good_paths, good_path: the URL paths at which the server has ever answered a client, and the latest one.
    refusals: by URL path, the error text with which the server refuses everybody. The first is probed next.
    avoid_until: when the server may be tried again.
    listed_at: since when Grid had reported the server as up, as of its last failure.
    progress_at: when the server last began or completed an answer.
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
        self.good_paths: set[bytes] = set()
        self.good_path = b""
        self.refusals: dict[bytes, bytes] = {}
        self.avoid_until = 0.0
        self.listed_at = 0.0
        self.progress_at = -math.inf
        self._failed_at = -math.inf
        self._probed_at = -math.inf
        self._avoid_s = 0.0
        self._asked_for_time = False
        self._abandoned = 0
        self._run = RefusalRun()
        self._routes: dict[bytes, RouteRecord] = {}
        # Unlike the state, these two last until it answers, however rarely clients ask. They hold the cause
        # of its last confirmed failure, and the cause of the unconfirmed failure that each tenant met.
        self._failure: str | None = None
        self._witnesses: dict[str | None, str] = {}

    @property
    def is_troubled(self) -> bool:
        return self.state is not State.SERVING or self.suspicion is not None or bool(self.unconfirmed)

    @property
    def holds_requests(self) -> bool:
        """Whether the server gets no requests until the gateway's probe has tested it.

        That is so while it is suspect, unless the only evidence is clients that left, refused requests or an
        open circuit, all of which clients can cause at a healthy server.
        """
        if self.suspicion is None:
            return False
        return self.suspicion not in (Result.ABANDONED, Result.REFUSED, Result.CIRCUIT_OPEN)

    def route(self, path: bytes) -> RouteRecord:
        """Return the record of errors and refusals at the request path *path*.

        All paths that have never worked share one record.
        """
        return self._routes.setdefault(path if path in self.good_paths else b"", RouteRecord())

    def refuses_another_route(self, path: bytes) -> bool:
        """Return whether the server's known failure is limited to request paths other than *path*.

        An example is a server that refuses embeddings, which it has served before, but may still answer chat.
        """
        return bool(self.refusals) and path not in self.refusals and self.good_paths.issuperset(self.refusals)

    def is_known_to_refuse(self, result: Result, wording: bytes, tenant: str | None) -> bool:
        """Return whether an error response only repeats a failure that is already known of this server.

        A refusal that blames the request (REFUSED) must have the *wording* with which the server refuses
        everybody. For any other *result*, it is enough that the server has a confirmed failure, or has failed
        for *tenant*, since it last answered. The request may then be sent to another server, instead of the
        client getting the error.
        """
        if result is Result.REFUSED:
            return wording in self.refusals.values()
        return self._failure is not None or tenant in self._witnesses

    def is_known_error(self, cause: str, tenant: str | None) -> bool:
        """Return whether the server has already failed with this *cause*, and has not answered since.

        The earlier failure must have been confirmed, or have happened to this *tenant*.
        """
        if self._failure is not None and self._failure.removesuffix(TO_A_PROBE) == cause:
            return True
        return self._witnesses.get(tenant) == cause

    def unconfirmed_failure(self, tenant: str | None, now: float) -> UnconfirmedFailure | None:
        failure = self.unconfirmed.get(tenant)
        if failure is None or now >= failure.until:
            return None
        return failure

    def observe(self, report: AttemptReport, now: float) -> None:
        """Update the server's health after a client's request has failed or been refused there.

        Depending on the result and on earlier ones, the server becomes suspect, busy, failing or down, or the
        result is only counted. Successful responses are reported to `progress` instead.
        """
        result = report.result
        self.is_circuit_open = result is Result.CIRCUIT_OPEN
        self._count_refusal(report, now)
        if self._refuses_everything(report, now):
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
        # If the server has answered others since this request was sent, only this request was slow. A long
        # prompt must not make a healthy server suspect.
        elif self.progress_at <= report.sent_at:
            self._observe_no_answer(report, now)

    def progress(self, sent_at: float, now: float, *, is_complete: bool, path: bytes = b"") -> None:
        """Update the server's health after it has begun or completed a successful response to a client.

        A complete response returns a failing or down server to SERVING, unless its request was sent before
        the failure, or the failure is limited to other request paths. A busy server can recover as soon as a
        response begins.
        """
        self.progress_at = now
        self.is_circuit_open = False
        self._abandoned = 0
        is_newer = sent_at >= self._failed_at
        if is_complete:
            self._note_answer(path)
        if is_complete and is_newer:
            self._forget_failure(path)
        if self.refuses_another_route(path):
            return
        if self.unconfirmed:
            self.drop_unconfirmed(sent_at)
            witnesses = self._witnesses.items()
            self._witnesses = {tenant: cause for tenant, cause in witnesses if tenant in self.unconfirmed}
        if self.state is State.SERVING:
            return
        if self.state is not State.BUSY:
            # Only a complete answer ends a failure, because a stream that starts well may still end in an
            # error.
            if is_newer and is_complete:
                self.restore("answered")
            return
        if is_newer or (is_complete and not self._asked_for_time):
            self.avoid_until = now
            self._asked_for_time = False
        # Under lasting load, refusals and answers alternate. That is one busy spell.
        if is_newer and now - self._failed_at >= BRIEFLY_S:
            self.restore("answered")

    def clear(self, cause: str) -> None:
        """End the suspicion against the server, and return it to SERVING if it is FAILING.

        This follows a probe that did not confirm the failure, or Grid listing the server again.
        """
        self._end_suspicion()
        if self.state is State.FAILING:
            self.restore(cause)

    def probe_passed(self, path: bytes) -> None:
        self.passed_probes.add(path)
        self._run.reset()
        self._forget_failure(path)
        if self.refuses_another_route(path):
            self._end_suspicion()
        else:
            self.clear("passed a probe")

    def refuses_everybody(self, report: AttemptReport, now: float) -> None:
        """Mark the server as failing at a request path where it seems to refuse every request.

        Only the tenants whose requests it has just refused avoid it, for a few seconds. Others still try it,
        because the server may only need something that those requests lacked.
        """
        self._avoid(State.FAILING, report, now, 0.0)
        if report.wording not in self.refusals.values():
            self._note_refusal(report)
        tenants = self.route(report.path).tenants
        for tenant in tenants:
            self.unconfirmed[tenant] = UnconfirmedFailure(
                now, now + _AFTER_ERRORS_S, _AFTER_ERRORS_S, is_final=True
            )
        tenants.clear()

    def probe_failed(self, failure: AttemptReport, now: float) -> None:
        """Update the server's health after the gateway's own probe has failed, which no client can cause.

        The server becomes failing, or busy if it merely sheds load. If it rejected the probe as a bad
        request, its state does not change, and clients' requests have to decide.
        """
        if failure.result is Result.REFUSED:
            self._probe_refused(failure, now)
            return
        self._end_suspicion()
        self.avoid_until = now
        if failure.result is Result.SHED and not self._refuses_everything(failure, now):
            self._avoid(State.BUSY, failure, now, BRIEFLY_S)
        else:
            self._avoid(State.FAILING, failure, now, _AFTER_ERRORS_S)
            self._note_refusal(failure)

    def probe_denied(self, evidence: AttemptReport | None, now: float) -> None:
        """End the wait for a health probe that cannot be sent, because it would exceed a spending cap.

        If the server was suspect, *evidence* is evaluated again by the rules for servers that cannot be
        probed.

        Args:
            evidence: The last failure of a client's request.
        """
        was_suspect = self.suspicion is not None
        self.suspicion = None
        if was_suspect and evidence is not None:
            self.observe(replace(evidence, can_probe=False), now)

    def drop_unconfirmed(self, until: float) -> None:
        """Forget the unconfirmed failures that arose up to the time *until*."""
        self.unconfirmed = {
            tenant: failure for tenant, failure in self.unconfirmed.items() if failure.since > until
        }

    def start_trial(self, now: float, tenant: str | None = None) -> None:
        """Keep other requests away while one request tries an avoided server again.

        A busy server is exempt, unless it has asked for a wait with Retry-After.
        """
        failure = self.unconfirmed.get(tenant)
        if failure is not None:
            failure.until = max(failure.until, now + min(failure.avoid_s, _MAX_TRIAL_S))
        if self.state is State.SERVING or (self.state is State.BUSY and not self._asked_for_time):
            return
        self.avoid_until = max(self.avoid_until, now + min(self._avoid_s, _MAX_TRIAL_S))

    def mark_down(self, cause: str, now: float) -> None:
        """Avoid a cluster whose health checks fail, until `restore`."""
        self._avoid(State.DOWN, AttemptReport(Result.UNREACHABLE, cause, now), now, math.inf)
        # Grid checks the server from elsewhere, so its listing does not overrule this gateway's own check.
        self.listed_at = math.inf

    def restore(self, cause: str) -> None:
        self.state = State.SERVING
        self.cause = cause
        self.avoid_until = 0.0

    def _note_answer(self, path: bytes) -> None:
        self.good_path = path
        if len(self.good_paths) < _MAX_ROUTES:
            self.good_paths.add(path)
        if self._routes:
            self._routes.pop(path, None)
            self._routes.pop(b"", None)
        self._run.reset()
        self.suspicion = None

    def _note_refusal(self, report: AttemptReport) -> None:
        self.refusals.pop(report.path, None)
        if report.wording:
            self.refusals[report.path] = report.wording

    def _forget_failure(self, path: bytes) -> None:
        """Forget the recorded failures after an answer at *path*, except the refusals on other routes."""
        self.refusals.pop(path, None)
        if self.refuses_another_route(path):
            return
        self.refusals.clear()
        self.refuses_probes = False
        self._failure = None
        self._witnesses.clear()

    def _end_suspicion(self) -> None:
        self.suspicion = None
        self.unconfirmed.clear()
        self._abandoned = 0
        for route in self._routes.values():
            route.errors = 0

    def _count_refusal(self, report: AttemptReport, now: float) -> None:
        result = report.result
        # The server accepted this request and was working on it, so it has not been refusing everything.
        if result is Result.ABANDONED or result is Result.SILENCE:
            self._run.reset()
        elif result not in (Result.REFUSED, Result.UNREACHABLE, Result.CIRCUIT_OPEN):
            self._run.add(now)

    def _refuses_everything(self, report: AttemptReport, now: float) -> bool:
        """Return whether the server has claimed overload for so long, while idle, that it must be broken.

        An unexplained 503 counts as such a claim. The result is False while an earlier request may still run
        there.
        """
        if report.result not in (Result.SHED, Result.UNAVAILABLE) or report.may_be_working:
            return False
        return self._run.is_long(now)

    def _observe_bad_request(self, report: AttemptReport, now: float) -> None:
        """Count a refusal that blames the request, such as a 400, in case the server refuses everything.

        Several in a row make the server suspect, so that it is probed. It is marked as failing if the wording
        is already known as its refusal of everybody. Without a probe, that also happens if several tenants
        keep being refused at a path that should work.
        """
        if not report.wording:
            return
        route = self.route(report.path)
        route.refusals += 1
        route.add_witness(report.tenant, report.wording)
        is_new_api = not self.good_paths and (report.is_priced or report.is_external)
        should_work = report.path in self.good_paths or is_new_api
        is_shared = should_work and route.refusals >= _ERRORS_IN_A_ROW and len(route.tenants) > 1
        was_just_probed = now - route.probe_refused_at < _AFTER_ERRORS_S
        if report.wording in self.refusals.values() or (is_shared and not report.can_probe):
            self.refuses_everybody(report, now)
        elif report.can_probe and route.refusals >= _REFUSED_IN_A_ROW and not was_just_probed:
            route.refusals = 0
            self.suspicion = self.suspicion or Result.REFUSED

    def _probe_refused(self, failure: AttemptReport, now: float) -> None:
        """Handle a probe that was refused as a bad request, by letting clients' requests decide.

        The server has never accepted the probe, so the refusal says nothing about its health.
        """
        self.suspicion = None
        self.route(failure.path).probe_refused_at = now
        if self.refuses_another_route(failure.path):
            return
        if self.state is State.FAILING and (self.refusals or not self.refuses_probes):
            self.avoid_until = now
            self._note_refusal(failure)
        self.refuses_probes = True

    def _observe_refused_account(self, report: AttemptReport, now: float) -> None:
        """Handle a 401 or an "out of credit" error, which one client's request may have caused.

        A client's header can cause a 401, and its output limit a 402. So the error needs confirmation, if a
        probe or another tenant can provide that. Otherwise the server becomes failing at once.
        """
        if report.can_probe or not report.is_only_tenant:
            self._suspect(report, now, _AFTER_SILENCE_S)
        else:
            self._avoid(State.FAILING, report, now, _AFTER_SILENCE_S)

    def _observe_unavailable(self, report: AttemptReport, now: float) -> None:
        """Handle a 503 that gives no reason.

        The server becomes busy if it is serving other requests and is not already failing. Otherwise the 503
        is recorded as a failure that needs confirmation.
        """
        works_for_others = report.has_other_requests or self.progress_at > report.sent_at
        if works_for_others and self.state is not State.FAILING:
            self._avoid(State.BUSY, report, now, BRIEFLY_S)
        else:
            self._suspect(report, now, BRIEFLY_S)

    def _observe_open_circuit(self, report: AttemptReport, now: float) -> None:
        """Mark the server as suspect when its circuit breaker is open, so that it gets probed.

        An open circuit hides the errors that would start a probe. Nothing happens if the server cannot be
        probed, or is already suspect or failing. A server without errors is also left alone if it has
        recently answered or been probed.
        """
        if not report.can_probe or self.suspicion is not None or self.state is State.FAILING:
            return
        has_recent_news = now - max(self.progress_at, self._probed_at) < _AFTER_ERRORS_S
        if any(route.errors for route in self._routes.values()):
            self.suspicion = Result.ERROR
        elif not has_recent_news:
            self.suspicion = Result.CIRCUIT_OPEN
        else:
            return
        self._probed_at = now

    def _observe_error(self, report: AttemptReport, now: float) -> None:
        """Count a server error, such as a 500, at the request's path.

        It is treated as a failure after five in a row there, or at once if the server is already failing. If
        the server is free and cannot be probed, and the gateway has several tenants, at least two must have
        met the errors.
        """
        route = self.route(report.path)
        route.errors += 1
        route.add_witness(report.tenant, b"")
        if route.errors < _ERRORS_IN_A_ROW and self.state is not State.FAILING:
            return
        if report.can_probe or report.is_only_tenant or report.is_priced:
            self._suspect(report, now, _AFTER_ERRORS_S)
        elif len(route.tenants) > 1:
            self._avoid(State.FAILING, report, now, _AFTER_ERRORS_S)

    def _observe_no_answer(self, report: AttemptReport, now: float) -> None:
        if report.result is Result.SILENCE:
            self._suspect(report, now, _AFTER_SILENCE_S)
            return
        self._abandoned += 1
        if report.can_probe and self._abandoned >= _ABANDONED_IN_A_ROW and self.suspicion is None:
            self.suspicion = Result.ABANDONED

    def _suspect(self, report: AttemptReport, now: float, avoid_s: float) -> None:
        """Record a failure that the request itself may have caused, and so needs confirmation.

        If a probe is possible, the server becomes suspect. Otherwise it becomes failing once the failure is
        confirmed, for example by a second tenant. Until then only this tenant avoids it, for *avoid_s*.
        """
        if not report.can_probe:
            self._witnesses[report.tenant] = report.cause
        is_final = (report.is_only_tenant or report.is_priced) and not report.can_probe
        is_everyone = is_final and report.tenant is None  # without keys, all clients are one tenant
        is_confirmed = len(self._witnesses) > 1 or is_everyone or self._failure is not None
        if is_confirmed and not report.can_probe:
            self.unconfirmed.clear()
            self._avoid(State.FAILING, report, now, avoid_s)
            return
        avoid_s = report.retry_after_s or avoid_s
        self.unconfirmed[report.tenant] = UnconfirmedFailure(now, now + avoid_s, avoid_s, is_final)
        if report.can_probe and self.suspicion is not Result.SILENCE:
            self.suspicion = report.result

    def _avoid(self, state: State, report: AttemptReport, now: float, default_s: float) -> None:
        """Put the server into *state*, and avoid it for its Retry-After time or else *default_s* seconds."""
        # A failure without a wording, such as a lost connection, affects the whole server. Keeping the
        # refusals of single routes would let requests for its other routes through.
        if not report.wording:
            self.refusals.clear()
        if state is State.FAILING:
            self._failure = report.cause
        self._asked_for_time = report.retry_after_s > 0
        self._avoid_s = report.retry_after_s or default_s
        self._failed_at = now
        self.avoid_until = max(self.avoid_until, now + self._avoid_s)
        self.state = state
        self.cause = report.cause
