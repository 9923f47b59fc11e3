"""Route one request under `spread: least_request`, with load counting, spillover and queueing."""

from collections.abc import Hashable
from functools import partial
from typing import Final

from edge.chain import Exchange, Response
from edge.filters.grid_route.failover import RequestFailover
from edge.filters.grid_route.refusals import refusal
from edge.filters.grid_route.state import Balancing, RoutingState
from edge.filters.grid_route.targets import CEILING, RouteTarget
from edge.routing.balancing.load import ActiveAttempt
from edge.routing.balancing.load_view import LoadView
from edge.routing.balancing.queue import FlowKey
from edge.routing.decision import Reason
from edge.routing.placement import Session
from edge.routing.prompts.prefix import read_prompt
from edge.routing.prompts.prompt_estimate import PrefixEstimate, PromptEstimate
from edge.routing.select import RouteQuery
from edge.routing.sessions.bindings import BindingOutcome
from edge.routing.snapshot import Snapshot
from edge.wire.faults import Cause, RemoteFault
from edge.wire.pool import Cluster
from edge.wire.sse import asks_for_stream
from grid.contract.names import INFERENCE_MODEL

_FULL: Final = Reason.FULL
_BOUND: Final = Reason.BOUND
_CROWDED: Final = Reason.CROWDED


def start_failover(
    routing: RoutingState, exchange: Exchange, model: str, snapshot: Snapshot, session: Session | None
) -> RequestFailover:
    """Create the object that chooses the request's candidates, and attach it to *exchange*."""
    failover = (
        RequestFailover(routing, exchange, model, snapshot, session)
        if routing.balancing is None
        else BalancedFailover(routing, routing.balancing, exchange, model, snapshot, session)
    )
    exchange.next_upstream, exchange.record = failover.next, failover.record
    exchange.can_avoid_store = failover.can_avoid_store
    return failover


class BalancedFailover(RequestFailover):
    """Chooses one request's candidates by load, and queues the request while all of them are full.

    A refusal for lack of capacity is not a failure, and does not use up an attempt. This class is also the
    queue's `Waiter`: a queued request is routed by the configuration and overlay in force when it leaves the
    queue.
    """

    def __init__(
        self,
        routing: RoutingState,
        balancing: Balancing,
        exchange: Exchange,
        model: str,
        snapshot: Snapshot,
        session: Session | None,
    ) -> None:
        super().__init__(routing, exchange, model, snapshot, session)
        self._balancing = balancing
        self.arrived_at = self._began_at
        self.deadline = self._began_at + balancing.timeout_s
        self.candidate_set: Hashable = None
        self._estimate = PromptEstimate(len(exchange.request.body))
        self._refused: tuple[str, ...] = ()
        self._reason: Reason | None = None
        self._error: Exception | None = None
        self._queued_s = -1.0
        self._refusal: Response | None = None
        self._sent_ceiling = False
        self._just_bound = False

    def begin(self) -> Reason | None:
        routing, now = self._routing, self._began_at
        if routing.retry_budget is not None:
            routing.retry_budget.count_request()
        self._match_prefix()
        if self._balancing.scheduler.queue.length and self._would_overtake():
            return self._enqueue(now)
        reason = self._place(now)
        return self._enqueue(now) if reason is _FULL else reason

    def next(self, fault: RemoteFault) -> Response | Cluster | None:
        exchange, now = self._exchange, self._routing.now()
        attempt, exchange.active_attempt = exchange.active_attempt, None
        if attempt is None or fault.cause is not Cause.BUSY or not self._sent_ceiling:
            if attempt is not None:
                attempt.end(now)
            return super().next(fault)
        # The provider gateway refused the request because the backend is at the concurrency limit that was
        # sent with it. Other edges can fill a backend, so this is no failure and uses up no attempt.
        attempt.back_off(now)
        self._refused += (self.candidate.stable_id,)
        self._just_bound |= self._outcome in (BindingOutcome.CREATED, BindingOutcome.REBOUND)
        reason = self._place(now)
        if reason is None:
            return self._routing.clusters.get(self.candidate.cluster)
        return self._without_candidate(reason, now)

    def record(self) -> str:
        text = super().record()
        if self._exchange.decision is Reason.QUEUED:  # the client left
            self._queued_s = self._routing.now() - self.arrived_at
        return text if self._queued_s < 0 else f'{text},"queued_ms":{round(self._queued_s * 1000)}'

    def is_gone(self) -> bool:
        return self._exchange.end is not None

    def claim(self, now: float) -> bool:
        """Try to route this queued request, and return whether it can leave the queue.

        It stays only while all of its candidates are full. A refusal or an error also ends the wait.
        """
        self._refused = ()
        self._began_at = now
        try:
            self._refusal = self._catch_up()
            if self._refusal is not None:
                return True
            if self._attempts is not None:  # time in the queue is not time spent on attempts
                self._attempts = self._attempts.renewed(self._unreached, now + self._routing.within_s)
                self._unreached = ()
            self._estimate.refresh()
            self._reason = self._place(now)
        except Exception as error:  # noqa: BLE001 - raised in `_answer`, so that only this request fails
            self._error = error
            return True
        if self._reason is _FULL:
            self._update_candidate_set(now)
        return self._reason is not _FULL

    def leave(self, now: float, *, claimed: bool) -> None:
        self._queued_s = now - self.arrived_at
        self._routing.metrics.queued.value -= 1
        if not self.is_gone():
            self._exchange.resume(partial(self._answer, self._reason if claimed else self._shed()))

    def _answer(self, reason: Reason | None) -> Response | None:
        if self._error is not None:
            raise self._error
        if reason is None or self._refusal is not None:
            return self._refusal
        return refusal(self._exchange, Reason.CLOSED if reason is Reason.UNKNOWN else reason)

    def _adopt(self, routing: RoutingState) -> bool:
        if routing.balancing is None:
            return False
        self._routing = routing
        self._balancing = routing.balancing
        return True

    def _match_prefix(self) -> None:
        """Hash the prompt's prefix, so that routing can prefer a server that has it cached.

        This is skipped if prefix affinity is off, or if the request has a session, is too small, or has fewer
        than two candidates.
        """
        index = self._balancing.prefixes
        if index is None or self._session is not None:
            return
        if self._estimate.size < self._balancing.prefix_min_bytes:
            return
        route = self._snapshot.routes.get((INFERENCE_MODEL, self._model))
        if route is None or len(route.candidates) < 2:
            return
        tenant = self._exchange.tenant or ""
        shared = self._balancing.prefix_scopes.get(tenant)
        scope = f"tenant {tenant}" if shared is None else f"scope {shared}"
        prompt = read_prompt(self._routing.rules.secrets[0], scope, self._model, self._exchange.request.body)
        if prompt is not None:
            cacheless = self._view().cacheless(route.candidates)
            self._estimate = PrefixEstimate(prompt, index, self._model, len(route.candidates), cacheless)

    def _would_overtake(self) -> bool:
        """Return whether routing this request at once would jump ahead of queued requests.

        That is so if requests are queued for the same model, or for another model on the same
        concurrency-limited servers.
        """
        waiting = self._balancing.scheduler.queue.models
        if self._model in waiting:
            return True
        own = self._limited_clusters(self._model)
        return bool(own) and any(own & self._limited_clusters(model) for model in waiting)

    def _limited_clusters(self, model: str) -> set[str]:
        """Return the model's clusters that have a concurrency limit, except provider gateways.

        A provider gateway counts the requests of its own backends.
        """
        route = self._snapshot.routes.get((INFERENCE_MODEL, model))
        if route is None:
            return set()
        clusters = {each.cluster for each in route.candidates if each.max_concurrency}
        return clusters - self._routing.hops

    def _without_candidate(self, reason: Reason, now: float) -> Response | None:
        return refusal(self._exchange, self._enqueue(now)) if reason is _FULL else None

    def _enqueue(self, now: float) -> Reason:
        """Queue the request and return QUEUED, or return FULL if the queue does not admit the request."""
        routing, exchange, scheduler = self._routing, self._exchange, self._balancing.scheduler
        self._target = exchange.cluster = exchange.candidate = exchange.upstream = None
        exchange.is_external = exchange.is_unjudged = False
        exchange.route = None
        flow = FlowKey(exchange.tenant or "", self._model, self._update_candidate_set(now))
        if self._queued_s >= 0:
            scheduler.queue.put(flow, self)
        elif scheduler.queue.admit(flow, self, self._balancing.max_queued, now):
            routing.decision_counts[Reason.QUEUED].value += 1
        else:
            return self._shed()
        routing.metrics.queued.value += 1
        scheduler.watch()
        exchange.decision = Reason.QUEUED
        return Reason.QUEUED

    def _update_candidate_set(self, now: float) -> str:
        """Update `candidate_set`, a key that is equal for queued requests that can use the same servers.

        Returns the stable ID of the candidate that the request's session is bound to. Returns "" if there is
        none, or if this request has only just made the binding itself.
        """
        query = self._query()
        bound = self._bound_to(query.kind, now)
        self.candidate_set = (id(self._snapshot), query.kind, self._model, bound, tuple(query.tried))
        return bound

    def _shed(self) -> Reason:
        self._exchange.decision = _FULL
        self._routing.decision_counts[_FULL].value += 1
        return _FULL

    def _bound_to(self, kind: str, now: float) -> str:
        rules, session = self._routing.rules, self._session
        if session is None or self._just_bound or not rules.secrets:
            return ""
        found = self._routing.bindings.find(session.affinity_key(rules, kind, self._model), rules.limits, now)
        return "" if found is None else found.stable_id

    def _query(self) -> RouteQuery:
        query = super()._query()
        query.load = self._view()
        query.prefix = self._estimate.home_key
        query.may_rebind = self._just_bound
        return query

    def _view(self) -> LoadView:
        routing, balancing = self._routing, self._balancing
        now = routing.now()
        return LoadView(
            balancing.load,
            routing.hops,
            now,
            self._refused,
            balancing.draw,
            (),
            self._estimate,
            balancing.server_ceilings,
        )

    def _send_to(self, target: RouteTarget, now: float) -> None:
        """Route to *target*, and count the attempt as load on its server.

        A trusted provider gateway is also sent the candidate's concurrency limit, if one applies, so that it
        refuses the request when the backend is full.
        """
        super()._send_to(target, now)
        exchange, candidate, request = self._exchange, target.candidate, self._exchange.request
        backend = self._view().backend(candidate)
        attempt = ActiveAttempt(self._balancing.load, backend, now, asks_for_stream(request.body))
        attempt.count_prompt(self._estimate)
        if target.cluster in self._balancing.server_ceilings and not target.is_hop:
            attempt.count_for_model(target.stable_id)
        exchange.active_attempt = attempt
        has_choice = exchange.decision is not _BOUND and exchange.decision is not _CROWDED
        ceiling = candidate.max_concurrency or (candidate.learned_concurrency if has_choice else 0)
        self._sent_ceiling = ceiling > 0 and target.trusts_unsent and not self._is_pinned
        if self._sent_ceiling:
            request.fields[CEILING] = b"%d" % ceiling
        else:
            request.fields.pop(CEILING, None)
