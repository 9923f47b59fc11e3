"""Probe suspect and failing servers, so that clients' requests do not have to test them.

A healthy server may refuse the probe. If its error text is the same as the one that clients get, variants of
the probe follow: one without input, and one without `max_tokens`. A healthy server answers one of them, or at
least refuses it with a different error.
"""

import asyncio
from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from typing import Final

from edge.chain import Chain
from edge.filters.failure_policy import BY_CAUSE
from edge.filters.grid_route.probe_attempt import ProbeAttempt
from edge.filters.grid_route.probe_request import NO_SUCH_PATH, Input, ProbeTarget, all_routes, build_probe
from edge.money.tokens.token_usage import read_answer
from edge.routing.balancing.load import Load
from edge.routing.health.error_text import event_result, status_result
from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.refusals import wording
from edge.routing.health.server_health import (
    BRIEFLY_S,
    TO_A_PROBE,
    AttemptReport,
    Result,
    ServerHealth,
    State,
)
from edge.wire.faults import Cause
from edge.wire.own_request import Outbound

_PATIENCE_S: Final = 10.0
_PATIENCE_AFTER_ABANDONED_S: Final = 30.0  # no request has waited for its whole timeout
_LONGEST_PAUSE_S: Final = 4.0  # less than the time for which a failed probe keeps clients away
_FORBIDDEN: Final = 403


class Prober:
    """Sends the probes for one model at one server while that server is suspect or failing.

    load: the servers' counts of requests in flight; None unless the filter routes by least-request.
    streams: a live view of the stable IDs of the candidates with open streams, used if `load` is None.
    evidence: the last failure of a client's request, used instead of a probe that a spending cap denies.
    was_denied: True if a spending cap had no room for the last probe, and the server has not answered since.
    on_silence: called with the candidate's stable ID when it has failed by leaving a probe unanswered.
    """

    def __init__(
        self,
        target: ProbeTarget,
        registry: HealthRegistry,
        streams: Collection[str],
        outbound: Outbound,
        now: Callable[[], float],
        on_silence: Callable[[str], None],
    ) -> None:
        self.target = target
        self.load: Load | None = None
        self.evidence: AttemptReport | None = None
        self.was_denied = False
        self._on_silence = on_silence
        self._key = target.stable_id
        self._registry = registry
        self._streams = streams
        self._outbound = outbound
        self._now = now
        self._timer: asyncio.TimerHandle | None = None
        self._current: ProbeAttempt | None = None
        # A late probe stays open, because Ollama stops loading a model when its client leaves.
        self._late: ProbeAttempt | None = None
        self._refused: AttemptReport | None = None
        self._variants: dict[bytes, ProbeAttempt] = {}
        self._sent_at = 0.0
        self._avoided_until = 0.0
        self._count = 0
        self._pause_s = BRIEFLY_S

    @property
    def _server(self) -> ServerHealth:
        return self._registry.server(self._key, self.target.cluster, self.target.model)

    @property
    def is_idle(self) -> bool:
        return self._timer is None and self._late is None

    def wake(self) -> None:
        """Schedule a health probe if the server is suspect or failing, and no probe is running.

        A suspect server is probed at once, and a failing one with exponential backoff. If the server starts
        refusing clients' requests during the backoff, it is probed at once.
        """
        if self._timer is not None:
            is_running = self._current is not None or bool(self._variants)
            if is_running or self._server.suspicion is not Result.REFUSED:
                return
            self._timer.cancel()
        if self._server.suspicion is not None:
            self._timer = asyncio.get_running_loop().call_later(0, self._begin)
        elif self._server.state is State.FAILING:
            self._timer = asyncio.get_running_loop().call_later(self._pause_s, self._begin)
            self._pause_s = min(2 * self._pause_s, _LONGEST_PAUSE_S)
        else:
            self._pause_s = BRIEFLY_S

    def _begin(self) -> None:
        server = self._server
        self._timer = None
        if server.suspicion is None and server.state is not State.FAILING:
            return
        chain = self.target.chain.in_force()
        if isinstance(chain, Chain):
            self.target = replace(self.target, chain=chain)
        if chain is None or self.target.find() is None:
            self._conclude(None, "reconfigured")
            return
        if server.suspicion is None and server.refusals:
            self.target = replace(self.target, path=next(iter(server.refusals)))
        patience_s = _PATIENCE_AFTER_ABANDONED_S if server.suspicion is Result.ABANDONED else _PATIENCE_S
        self._sent_at = self._now()
        self._count += 1
        self._avoided_until = server.avoid_until
        if server.state is State.FAILING and not server.refuses_probes:
            server.avoid_until = max(server.avoid_until, self._sent_at + patience_s + BRIEFLY_S)
        self._timer = asyncio.get_running_loop().call_later(patience_s, self._on_late)
        path = self.target.path
        self._current = self._request(path, Input.SMALLEST, partial(self._on_outcome, self._count, path))
        if self._current is None:
            self._conclude(None, "could not be probed")
        else:
            self._current.start()

    def _request(
        self, path: bytes, given: Input, then: Callable[[int | Cause, bytes], None]
    ) -> ProbeAttempt | None:
        connector = self._outbound.connector
        built = build_probe(self.target, path, self._now, given)
        if connector is None or built is None:
            return None
        return ProbeAttempt(connector, built, then)

    def _on_outcome(self, count: int, path: bytes, outcome: int | Cause, body: bytes) -> None:
        # Any HTTP status proves that the cluster is reachable, which holds for all of its models.
        if isinstance(outcome, int):
            self._registry.restore(self.target.cluster, "answered a probe")
        has_good_status = isinstance(outcome, int) and outcome < 300
        error = read_answer(body).error if has_good_status else b""
        is_answered = has_good_status and not error
        if count != self._count:  # a late probe
            self._late = None
            if is_answered:
                self._pass(path)
            return
        self._current = None
        self.was_denied = False
        if is_answered:
            self._pass(path)
        elif isinstance(outcome, Cause):
            self._on_fault(outcome)
        else:
            failure = self._judge_refusal(path, outcome, error or body)
            is_news = failure.result is Result.REFUSED and path not in self._server.refusals
            if is_news and self._clients_get(failure):
                self._send_variants(failure, Input.NONE)
            else:
                self._conclude(failure)

    def _clients_get(self, refused: AttemptReport) -> bool:
        return bool(refused.wording) and refused.wording == self._server.route(refused.path).wording

    def _send_variants(self, refused: AttemptReport, given: Input) -> None:
        """Retry a health probe that the server refused, using the different request body *given*.

        The retry goes to the same URL path, or to all inference paths if no request to the server has ever
        succeeded.
        """
        self._refused = refused
        for path in [refused.path] if self._server.good_paths else all_routes(refused.path):
            request = self._request(path, given, partial(self._on_variant, refused, given, path))
            if request is not None:
                self._variants[path] = request
        for request in list(self._variants.values()):
            if self._variants:  # an earlier one may have failed at once
                request.start()

    def _on_variant(
        self, refused: AttemptReport, given: Input, path: bytes, outcome: int | Cause, body: bytes
    ) -> None:
        del self._variants[path]
        is_alike = isinstance(outcome, int) and wording(outcome, body) == refused.wording
        if not (is_alike or outcome in NO_SUCH_PATH) or not self._clients_get(refused):
            self._conclude(refused)
        elif not self._variants and given is Input.NONE:
            self._send_variants(refused, Input.WITHOUT_LIMIT)
        elif not self._variants:
            self._server.refuses_everybody(refused, self._now())
            self._conclude(refused)

    def _judge_refusal(self, path: bytes, status: int, text: bytes) -> AttemptReport:
        """Classify a probe's error response for server health.

        An error that blames the request counts as a server error only if the server has passed a probe at
        this path before, or if it is a "no such path" error at a path that used to work. A 403 counts as not
        ready.
        """
        if status < 300:
            result = event_result(text)
            failure = self._failure(result, "error event")
        else:
            result = Result.NOT_READY if status == _FORBIDDEN else status_result(status, text)
            failure = self._failure(result, f"status {status}")
        if result is Result.REFUSED:
            failure.path = path
            failure.wording = wording(status, text) if status >= 300 else b""
            has_lost_path = status in NO_SUCH_PATH and path in self._server.good_paths
            if has_lost_path or path in self._server.passed_probes:
                failure.result = Result.ERROR
        return failure

    def _pass(self, path: bytes) -> None:
        self._server.probe_passed(path)
        self._end(keeps_late=False)

    def _on_fault(self, cause: Cause) -> None:
        result = BY_CAUSE[cause].result
        if cause is Cause.SPENDING_CAP:
            self._conclude_denied()
        elif result is Result.SILENCE:
            self._conclude_silence()
        elif result is Result.ERROR or (result is Result.UNREACHABLE and self._server.is_circuit_open):
            self._conclude(self._failure(result, cause.value))
        else:  # a client's request finds out without harm whether the server can be reached
            self._conclude(None, "could not be probed")

    def _on_late(self) -> None:
        if self._refused is not None:
            self._conclude(self._refused)
            return
        if self._current is not None and self._current.awaits_reservation:
            self._conclude_denied()
            return
        if self._late is None:
            self._late, self._current = self._current, None
        self._conclude_silence()

    def _conclude_denied(self) -> None:
        """End a probe that the spending caps did not allow, and let clients' requests test the server."""
        server = self._server
        if server.state is State.FAILING:
            server.avoid_until = self._avoided_until
        self.was_denied = True
        server.probe_denied(self.evidence, self._now())
        self._end(keeps_late=True)

    def _conclude_silence(self) -> None:
        """End a health probe that timed out, and count it as a failure unless the server may just be busy.

        A busy server can keep the probe queued behind other requests that are making progress.
        """
        server = self._server
        if self._may_be_working(server) or server.progress_at > self._sent_at:
            self._conclude(None)
            return
        self._conclude(self._failure(Result.SILENCE, "no answer"))
        self._on_silence(self._key)

    def _may_be_working(self, server: ServerHealth) -> bool:
        if server.state is State.FAILING:
            return False
        has_timed_out = server.suspicion is Result.SILENCE  # a silent stream would have timed out as well
        if self.load is None:  # older requests are not tracked, so only a timeout rules them out
            return self._key in self._streams or not has_timed_out
        backend = self.load.backend(self._key if self.target.is_behind_gateway() else server.cluster)
        if has_timed_out:
            return backend.is_streaming(self._key)
        return self.load.has_work_from_before(backend, self._sent_at)

    def _failure(self, result: Result, cause: str) -> AttemptReport:
        may_be_working = result is Result.SHED and self._has_work()
        return AttemptReport(result, f"{cause}{TO_A_PROBE}", self._sent_at, may_be_working=may_be_working)

    def _has_work(self) -> bool:
        """Return whether requests may be running at the server.

        For a server behind a provider gateway this is always true, because other edges share the server.
        """
        if self.target.is_behind_gateway():
            return True
        if self.load is None:
            return self._registry.has_earlier_request(self.target.cluster, None)
        return self.load.has_work_from_before(self.load.backend(self.target.cluster), self._sent_at)

    def _conclude(self, failure: AttemptReport | None, cause: str = "passed a probe") -> None:
        if failure is None:
            self._server.clear(cause)
        else:
            self._server.probe_failed(failure, self._now())
        self._end(keeps_late=failure is not None)

    def _end(self, *, keeps_late: bool) -> None:
        self._count += 1
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._current is not None:
            self._current.cancel()
            self._current = None
        self._refused = None
        while self._variants:
            self._variants.popitem()[1].cancel()
        if self._late is not None and not keeps_late:
            self._late.cancel()
            self._late = None
        self._registry.publish(self._key, self._server)
        self.wake()
