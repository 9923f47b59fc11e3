"""Passive health checking: report each attempt's outcome to the health registry."""

import asyncio
from collections.abc import Callable
from typing import Final

from edge.chain import Chain, Exchange, Reply
from edge.filters.failure_policy import BY_CAUSE, final_result, has_begun_well, parse_retry_after
from edge.filters.grid_route.probe_request import ProbeTarget, api_of
from edge.filters.grid_route.probing import ProbeMemory, Probing, is_priced
from edge.money.tokens.token_usage import read_answer
from edge.routing.health.error_text import (
    event_result,
    may_lack_path,
    says_model_is_gone,
    says_prompt_is_too_long,
    status_result,
)
from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.recent_outcomes import ANY_MODEL
from edge.routing.health.refusals import wording
from edge.routing.health.server_health import AttemptReport, Result, State
from edge.routing.overlay_store import OverlayStore, OverlayView
from edge.routing.restrictions import Restrictions
from edge.telemetry.model_calls import is_free, runs_model
from edge.wire.faults import Cause, End, RemoteFault
from edge.wire.own_request import Outbound
from edge.wire.sse import first_event
from grid.contract.inference import FROZEN_AFTER_S
from grid.contract.names import INFERENCE_MODEL
from grid.contract.status import Outcome

_SUCCESS: Final = Result.SUCCESS  # saves the lookup of an Enum member for each request
_CHAT: Final = b"/chat/completions"
_NO_SUCH_API: Final = ("status 404", "status 405", "status 501")
# `/status` shows these as the state of the overlay or of a server, and so also shows when they end.
_SHOWN_AS_STATE: Final = ("no_overlay", "overlay_expired", "no_eligible_provider", "circuit_open")
_ABOUT_ONE_REQUEST: Final = ("configuration_changed", "response_unavailable")


class OutlierDetector:
    """Reports each attempt of one grid_route to the health registry, once.

    probing: tests the servers that these reports leave in doubt.
    has_other_workers: True if other worker processes of this gateway send requests too.
    restrictions: the tenants' routing restrictions and the logical models; None if neither is configured.
    """

    def __init__(
        self,
        registry: HealthRegistry,
        overlays: OverlayStore,
        view: OverlayView,
        memory: ProbeMemory,
        outbound: Outbound,
        now: Callable[[], float],
        wall: Callable[[], float],
    ) -> None:
        self.registry = registry
        self.probing = Probing(registry, view, memory, outbound, now)
        self.has_other_workers = False
        self.restrictions: Restrictions | None = None
        self._overlays = overlays
        self._view = view
        self._memory = memory
        self._now = now
        self._wall = wall

    def outcomes(self) -> list[Outcome]:
        """Return the results of the latest requests to the current candidates, for `/status`."""
        snapshot = self._view.snapshot
        candidates = () if snapshot is None else snapshot.overlay.candidates
        return self._memory.outcomes.report(candidates, self._overlays.listed_at, self.registry, self._wall())

    def on_unsent(self, exchange: Exchange, fault: RemoteFault) -> None:
        result = BY_CAUSE[fault.cause].result
        if fault.is_limited:
            result = Result.SHED
        elif self.awaits_proof(exchange, fault):
            result = Result.CIRCUIT_OPEN
        elif fault.cause is Cause.UNSENT and exchange.is_unjudged and exchange.candidate is not None:
            # The server's own site judges its health, but the request has failed there all the same.
            self._note_no_answer(exchange.candidate, Result.UNREACHABLE, fault.cause.value, is_doubted=False)
        self._record(exchange, result, fault.cause.value, is_circuit_open=fault.is_circuit_open)

    def awaits_proof(self, exchange: Exchange, fault: RemoteFault) -> bool:
        """Return whether an open circuit breaker stopped the attempt although the server may still work.

        That requires a circuit that was opened by failures which the requests themselves could have caused.
        It also requires a way to find out: the server can be probed, or the circuit is open for one tenant
        only and other tenants send requests.
        """
        if not fault.is_unproven:
            return False
        if self.probing.path_for(exchange):
            return True
        self.registry.note_tenant(exchange.tenant)
        return fault.cause is Cause.TENANT_CIRCUIT_OPEN and len(self.registry.tenants) > 1

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Record a response for server health when its head arrives, before the client can retry.

        Any upstream response shows that the cluster can be reached, but a 2xx status alone does not yet count
        as a success.
        """
        if reply.local:
            if exchange.fault is not None:
                self.on_unsent(exchange, exchange.fault)
            if reply.status >= 500 and (exchange.fault is None or exchange.spending_stop is not None):
                self._note_own_refusal(exchange, reply.status)
            return
        self._memory.outcomes.note_forwarded(exchange.model or "")
        if self.registry.troubled:
            self.registry.note_reachable(exchange.cluster or "", exchange.candidate or "")
        if reply.status >= 300:
            self._record_refusal(exchange, reply, self._result_of(exchange, reply))

    def _note_own_refusal(self, exchange: Exchange, status: int) -> None:
        """Record that the gateway itself answered a request for a model with a 5xx, for `/status` to show.

        For a logical model (an alias), the error counts against each of its real models. Only POST requests
        count, and not MCP calls or directed probes. Also left out are 501, errors that `/status` already
        shows as a state, such as an expired overlay, and errors that concern only this request, such as a
        reload while it waited.
        """
        code = exchange.refusal
        snapshot = self._view.snapshot
        if snapshot is None or code in _SHOWN_AS_STATE or code in _ABOUT_ONE_REQUEST:
            return
        if exchange.request.method != b"POST" or exchange.mcp is not None or status == 501:
            return
        if exchange.is_directed:  # a client's request could have gone to another candidate
            return
        cause = f"the gateway's own {status} {code or 'response'}"
        asked = exchange.model or ANY_MODEL
        models: tuple[str, ...] = (asked,)
        if self.restrictions is not None and asked in self.restrictions.logical_models:
            models = self.restrictions.logical_models[asked].models
        for model in models:
            if model == ANY_MODEL or (INFERENCE_MODEL, model) in snapshot.routes:
                self._memory.outcomes.note_refusal(model, cause, self._wall())

    def on_first_event(self, exchange: Exchange) -> None:
        if has_begun_well(exchange):
            self._note_progress(exchange, is_complete=False)
        if exchange.active_attempt is not None:
            exchange.active_attempt.streams_for = exchange.candidate
        elif exchange.candidate is not None:
            self._memory.streams[exchange] = exchange.candidate

    def on_left(self, exchange: Exchange) -> None:
        """Record an attempt as abandoned if its client disconnected before the server responded.

        This is called when the gateway keeps the upstream request open in order to read its token usage.
        """
        self._memory.abandoned.add(exchange)
        if exchange.listed_at > 0:
            asyncio.get_running_loop().call_later(FROZEN_AFTER_S, _write_off_once_unlisted, exchange)
        if exchange.status is None:
            if exchange.active_attempt is not None:
                exchange.active_attempt.is_abandoned = True
            self._record(exchange, Result.ABANDONED, "no answer")

    def on_write_off(self, exchange: Exchange) -> None:
        self._memory.streams.pop(exchange, None)
        self.registry.open_requests.pop(exchange, None)

    def on_end(self, exchange: Exchange) -> None:
        if self._memory.streams:
            self._memory.streams.pop(exchange, None)
        if exchange.is_unjudged:
            self._judge_end(exchange)
        if self._memory.abandoned:
            self._memory.abandoned.discard(exchange)
            if exchange.end is End.CLIENT_GONE and not exchange.is_forwarded:
                self._blame_abandoned(exchange)
        self.registry.open_requests.pop(exchange, None)

    def _judge_end(self, exchange: Exchange) -> None:
        result = final_result(exchange)
        if result is _SUCCESS:
            self._note_progress(exchange, is_complete=True)
        elif exchange.fault is not None:
            self._record(exchange, result, exchange.fault.cause.value)
        else:
            error = b"" if exchange.usage is None else exchange.usage.error
            self._record(exchange, result, "error event", words=_wording_of(exchange, 200, error))

    def _blame_abandoned(self, unsent: Exchange) -> None:
        """Count a client that left before its request was sent against the servers that kept it waiting.

        Abandoned requests can fill a server's slots or a cap, so that too few reach it to start a probe.
        """
        by_candidate = {}
        for each in self._memory.abandoned:
            is_in_the_way = each.model == unsent.model and unsent.candidate in (None, each.candidate)
            if is_in_the_way and each.status is None:
                by_candidate[each.candidate] = each
        for each in by_candidate.values():
            each.is_unjudged = True
            self._record(each, Result.ABANDONED, "no answer")

    def did_no_work(self, exchange: Exchange, reply: Reply) -> bool:
        """Return whether the response proves that the server did not start on the request.

        If so, the refusal is recorded for server health.
        """
        result = self._result_of(exchange, reply)
        if result not in (Result.SHED, Result.NOT_READY, Result.NO_CREDIT):
            return False
        self._record_refusal(exchange, reply, result)
        return True

    def was_trial(self, exchange: Exchange, reply: Reply) -> bool:
        """Record an error response for server health, and return whether it repeats a known refusal.

        True means that the server was already known to refuse requests in this way, so this client's request
        only tested whether it had recovered.
        """
        server = self.registry.server(exchange.candidate or "", exchange.cluster or "", exchange.model or "")
        result = self._result_of(exchange, reply)
        is_known = server.is_known_to_refuse(result, wording(reply.status, exchange.excerpt), exchange.tenant)
        self._record_refusal(exchange, reply, result)
        return is_known

    def repeats_error(self, exchange: Exchange, reply: Reply) -> bool:
        """Record a 500 or 502, and return whether its server already failed with that status before."""
        server = self.registry.server(exchange.candidate or "", exchange.cluster or "", exchange.model or "")
        is_known = server.is_known_error(f"status {reply.status}", exchange.tenant)
        self._record_refusal(exchange, reply, self._result_of(exchange, reply))
        return is_known

    def _result_of(self, exchange: Exchange, reply: Reply) -> Result:
        text, body = exchange.excerpt, exchange.request.body
        if reply.status < 300:
            error = read_answer(first_event(text)).error
            return event_result(error) if error else Result.SUCCESS
        # In MCP, a 404 means that the client's session has ended, which says nothing about the server's
        # health.
        if reply.status == 404 and exchange.mcp is not None:
            return Result.REFUSED
        # A 400 usually blames the request, and a probe checks whether the server is at fault. If the server
        # cannot be probed, an error text that says the model is gone is the only evidence, so it is believed.
        has_no_probe = not api_of(exchange.probe_path) or exchange.is_external
        if is_priced(exchange) and (
            self.probing.was_denied(exchange) or not self.probing.may_probe(exchange)
        ):
            has_no_probe = True
        is_believed = has_no_probe and runs_model(exchange.request, exchange.model)
        if reply.status == 400 and is_believed and says_model_is_gone(text, body):
            return Result.ERROR
        return status_result(reply.status, text, body)

    def _record_refusal(self, exchange: Exchange, reply: Reply, result: Result) -> None:
        retry_after_s = parse_retry_after(reply.get(b"retry-after") or b"", self._wall())
        cause = f"status {reply.status}" if reply.status >= 300 else "error event"
        if may_lack_path(reply.status, exchange.excerpt):
            self._note_path_miss(exchange)
        words = _wording_of(exchange, reply.status, exchange.excerpt)
        self._record(exchange, result, cause, retry_after_s or 0.0, words)

    def _note_path_miss(self, exchange: Exchange) -> None:
        """Count a "no such path" error at a URL path that used to work, if the server cannot be probed.

        For example, a model's only server is never probed. The count is shown in `/status`, and routing
        ignores it.
        """
        key = exchange.candidate
        if key is None or not exchange.is_unjudged or _client_can_cause_404(exchange):
            return
        server = self.registry.server(key, exchange.cluster or "", exchange.model or "")
        if exchange.probe_path == server.good_path and not self.probing.may_probe(exchange):
            self._memory.outcomes.note_path_miss(key)

    def _note_progress(self, exchange: Exchange, *, is_complete: bool) -> None:
        key = exchange.candidate
        if key is None or not exchange.is_unjudged or is_free(exchange.request):
            return
        server = self.registry.server(key, exchange.cluster or "", exchange.model or "")
        self.registry.note_tenant(exchange.tenant)
        server.progress(exchange.sent_at, self._now(), is_complete=is_complete, path=exchange.probe_path)
        if self.registry.troubled:
            self.registry.publish(key, server)
        if is_complete:
            self._memory.outcomes.note_answer(key, self._wall())
            if key in self._memory.probers:
                self._memory.probers[key].was_denied = False

    def _record(
        self,
        exchange: Exchange,
        result: Result | None,
        cause: str,
        retry_after_s: float = 0.0,
        words: bytes = b"",
        *,
        is_circuit_open: bool = False,
    ) -> None:
        """Report an attempt's *result* to the health registry, and start a probe if the server is in doubt.

        Each attempt is reported at most once. A connection failure counts against the whole cluster, and any
        other failure, including an open circuit, against the candidate. A *result* of None is not reported,
        and neither is the refusal of a request that runs no model.
        """
        cluster, key = exchange.cluster, exchange.candidate
        is_unjudged, exchange.is_unjudged = exchange.is_unjudged, False
        if result is None or not is_unjudged or cluster is None or key is None:
            return
        if result is Result.REFUSED and not runs_model(exchange.request, exchange.model):
            return
        if cause == Cause.FROZEN.value and self.registry.was_unable(cluster, self._now()):
            return  # the cluster's own checks have noticed, and will notice the thaw too
        stable_id = key
        model, path = exchange.model or "", self.probing.path_for(exchange)
        if result is Result.UNREACHABLE:
            path = b""
            if not is_circuit_open:
                key, model = cluster, ""
        self.registry.note_tenant(exchange.tenant)
        server = self.registry.server(key, cluster, model)
        is_left_to_clients = server.refuses_probes and result is not Result.REFUSED
        # After a spending cap has denied a probe, clients' requests test the server instead. A client that
        # disconnects proves nothing about the server, so that case asks for a probe again.
        if self.probing.was_denied(exchange) and result is not Result.ABANDONED:
            is_left_to_clients = True
        report = AttemptReport(
            result,
            cause,
            exchange.sent_at,
            exchange.tenant,
            has_other_requests=result is Result.UNAVAILABLE and self._has_other_requests(exchange),
            can_probe=bool(path) and not is_left_to_clients,
            retry_after_s=retry_after_s,
            is_only_tenant=len(self.registry.tenants) == 1,
            may_be_working=self._may_be_working(exchange, result),
            is_priced=is_priced(exchange),
            is_external=exchange.is_external,
            path=exchange.probe_path,
            wording=words if result is Result.REFUSED else b"",
        )
        server.observe(report, self._now())
        server.listed_at = self._overlays.listed_at.get(key, 0.0)
        is_suspect = server.suspicion is not None and server.suspicion is not Result.REFUSED
        is_doubted = server.state is State.FAILING or is_suspect or bool(server.unconfirmed)
        is_known_api = exchange.mcp is not None or exchange.probe_path.endswith(server.good_path or _CHAT)
        if cause in _NO_SUCH_API and not is_known_api:
            self._memory.outcomes.note_invalid_request(stable_id, cause, self._wall())
        else:
            self._note_no_answer(stable_id, result, cause, is_doubted=is_doubted)
        exchange.was_shed = result is Result.UNAVAILABLE and server.state is State.BUSY
        self.registry.publish(key, server)
        chain = exchange.configuration
        if path and isinstance(chain, Chain):
            self.probing.start(key, ProbeTarget(chain, key, cluster, model, path), report)

    def _note_no_answer(self, stable_id: str, result: Result, cause: str, *, is_doubted: bool) -> None:
        listed_at = self._overlays.listed_at.get(stable_id, 0.0)
        outcomes = self._memory.outcomes
        outcomes.note_no_answer(stable_id, result, cause, self._wall(), listed_at, is_troubled=is_doubted)

    def _has_other_requests(self, exchange: Exchange) -> bool:
        """Return whether other requests are known to be open at the attempt's server."""
        if exchange.active_attempt is not None:
            return exchange.active_attempt.has_other_requests()
        return exchange.candidate in self._memory.streams.values()

    def _may_be_working(self, exchange: Exchange, result: Result) -> bool:
        """Return whether the attempt's server may still be busy with requests that were sent earlier.

        Later requests do not count, since they may be about to be refused as well. A self-hosted server that
        may have requests which this process cannot see, from other edges or workers, is assumed to be busy,
        unless *result* is `REFUSED`.
        """
        attempt = exchange.active_attempt
        has_unseen_clients = exchange.trusts_unsent or (attempt is None and self.has_other_workers)
        if has_unseen_clients and result is not Result.REFUSED and not exchange.is_external:
            return True
        if attempt is not None:
            return attempt.has_earlier_requests()
        return self.registry.has_earlier_request(exchange.cluster or "", exchange)


def _write_off_once_unlisted(exchange: Exchange) -> None:
    """Write off a request that was abandoned at a site's server, once that fails Grid's health checks."""
    if exchange.end is None and not (exchange.is_unlisted() and exchange.write_off()):
        asyncio.get_running_loop().call_later(1, _write_off_once_unlisted, exchange)


def _wording_of(exchange: Exchange, status: int, error: bytes) -> bytes:
    return b"" if says_prompt_is_too_long(error, exchange.request.body) else wording(status, error)


def _client_can_cause_404(exchange: Exchange) -> bool:
    """Return whether a 404 could be the request's fault rather than the server's.

    It is the server's fault only for a self-hosted server that is asked to run a model through a known
    inference API other than the Responses API. Other requests can name a stored response or a voice that does
    not exist, or ask an external API for a feature that it lacks.
    """
    if exchange.is_external or not runs_model(exchange.request, exchange.model):
        return True
    return api_of(exchange.probe_path) in (b"", b"/responses")
