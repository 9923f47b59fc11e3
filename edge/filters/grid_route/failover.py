"""Choose the candidate for a request's first attempt, and the next one at each failover.

A request fails over only if the previous server did not receive it, refused it, or repeated a known error.
"""

import json
from typing import Final

from edge.chain import Exchange, Reply, Response, pricing_filters, refuse
from edge.exchange import ERROR_STATUSES
from edge.filters.failure_policy import BY_CAUSE
from edge.filters.grid_route.alternatives import has_alternative, has_alternative_now
from edge.filters.grid_route.budget import over_budget, within_budget
from edge.filters.grid_route.in_force import move_to_current_config
from edge.filters.grid_route.state import RoutingState
from edge.filters.grid_route.targets import CLIENT_DETAILS, ModelTargets, RouteTarget
from edge.filters.grid_route.unserved import as_response, is_too_long, is_unserved
from edge.filters.hop_headers import HAS_ALTERNATIVE, KEEP, NAME_BACKEND, ROUTING_PREFIX, keep_list
from edge.filters.model_field import replace_model
from edge.routing.attempts import AttemptBudget
from edge.routing.decision import Decision, Reason
from edge.routing.health.avoidance import dead_ends
from edge.routing.health.server_health import Result
from edge.routing.placement import Session
from edge.routing.select import RouteQuery, select
from edge.routing.sessions.bindings import BindingOutcome
from edge.routing.snapshot import Snapshot
from edge.wire.faults import Cause, RemoteFault
from edge.wire.pool import Cluster
from grid.contract.names import INFERENCE_MODEL, MCP_TOOL
from grid.contract.overlay import Candidate

_NO_SESSION: Final = BindingOutcome.NO_SESSION
_RANK: Final = Reason.RANK
_BOUND: Final = Reason.BOUND
_FULL: Final = Reason.FULL


class RequestFailover:
    """Chooses the candidate for each attempt of one request.

    All attempts use the same snapshot, unless the request is queued or the configuration changes.
    """

    __slots__ = (
        "_attempts",
        "_began_at",
        "_circuit_open",
        "_declined",
        "_exchange",
        "_is_pinned",
        "_is_renamed",
        "_is_retry",
        "_model",
        "_moves_on",
        "_outcome",
        "_routing",
        "_session",
        "_snapshot",
        "_target",
        "_turn",
        "_unreached",
    )

    def __init__(
        self,
        routing: RoutingState,
        exchange: Exchange,
        model: str,
        snapshot: Snapshot,
        session: Session | None,
    ) -> None:
        self._routing = routing
        self._exchange = exchange
        self._snapshot = snapshot
        self._session = session
        self._model = model
        self._began_at = routing.now()
        self._attempts: AttemptBudget | None = None
        self._target: RouteTarget | None = None
        self._outcome = _NO_SESSION
        self._turn = -1
        self._is_renamed = self._is_retry = False
        self._is_pinned = False
        self._moves_on = False
        self._circuit_open: tuple[str, ...] = ()
        self._declined: tuple[str, ...] = ()
        self._unreached: tuple[str, ...] = ()

    def begin(self) -> Reason | None:
        """Route the request to its first candidate and return None, or return why there is no candidate."""
        routing, session = self._routing, self._session
        if routing.retry_budget is not None:
            routing.retry_budget.count_request()
        cached = routing.cached_targets(self._snapshot, self._model)
        if cached is None or self._exchange.mcp is not None:
            return self._place(self._began_at)
        if session is None:
            if cached.first is None:
                return self._place(self._began_at)
            self._exchange.decision = _RANK
            routing.decision_counts[_RANK].value += 1
            self._send_to(cached.first, self._began_at)
            return None
        return self._reuse_binding(cached, session)

    def pin(self, candidate: Candidate) -> None:
        """Route the request to *candidate* only, and turn off failover.

        This is for a request that only that candidate can serve, such as one that continues a stored
        response.
        """
        routing = self._routing
        self._attempts = AttemptBudget(max_attempts=1)
        self._is_pinned = True
        self._exchange.decision = _BOUND
        routing.decision_counts[_BOUND].value += 1
        self._send_to(routing.target(self._snapshot, candidate), self._began_at)

    def pin_if_eligible(self, stable_id: str) -> bool:
        """Route only to the candidate *stable_id*, if it may serve this request now.

        Returns whether it may. The request then never fails over.
        """
        routing = self._routing
        query = self._query()
        route = self._snapshot.routes.get((query.kind, self._model))
        if route is None:
            return False
        query.tried = tuple(each.stable_id for each in route.candidates if each.stable_id != stable_id)
        decision = select(self._snapshot, query, routing.rules.policy, usable=routing.serves(self._snapshot))
        if decision.candidate is None:
            return False
        self.pin(decision.candidate)
        return True

    @property
    def candidate(self) -> Candidate:
        """The current attempt's candidate. Raises LookupError before the request is routed."""
        if self._target is None:
            raise LookupError("the request has not been routed")
        return self._target.candidate

    def _reuse_binding(self, cached: ModelTargets, session: Session) -> Reason | None:
        """Route to the candidate that the session is bound to, and extend the binding.

        Without a binding or a cached target, this runs the full selection. Returns None if the request was
        routed, or else the reason why there is no candidate.
        """
        routing, exchange = self._routing, self._exchange
        key = session.affinity_key(routing.rules, INFERENCE_MODEL, self._model)
        found = routing.bindings.find(key, routing.rules.limits, self._began_at)
        target = None if found is None else cached.bound.get(found.stable_id)
        if found is None or target is None:
            return self._place(self._began_at)
        self._outcome = routing.bindings.renew(found, key, target.stable_id, self._began_at)
        exchange.decision, exchange.session = _BOUND, key
        routing.decision_counts[_BOUND].value += 1
        routing.binding_counts[self._outcome].value += 1
        if routing.shared is not None:
            routing.shared.note(key, self._outcome, self._began_at)
        self._send_to(target, self._began_at)
        return None

    def next(self, fault: RemoteFault) -> Response | Cluster | None:
        """Record the failed attempt for server health, and route to the next candidate.

        Returns that candidate's cluster, or None if candidates, attempts or the retry budget are exhausted. A
        Response is returned if the request must wait, or is refused after a reload.
        """
        routing = self._routing
        if self._target is None:
            return None
        failed, now = self._target.candidate, routing.now()
        policy, budget = BY_CAUSE[fault.cause], routing.retry_budget
        routing.outliers.on_unsent(self._exchange, fault)
        moves_on, self._moves_on = self._moves_on, False
        is_declined = fault.cause is Cause.DECLINED and not moves_on
        if routing.outliers.awaits_proof(self._exchange, fault):
            self._circuit_open += (failed.stable_id,)
        elif is_declined or fault.cause is Cause.FULL or fault.is_limited:
            self._declined += (failed.stable_id,)
        elif policy.result is Result.UNREACHABLE:
            self._unreached += (failed.stable_id,)
        before = self._budget()
        # `_take_back` has already discarded the server's response, because another candidate exists. If an
        # attempt limit or the retry budget stopped the request here, the client would get neither answer.
        if moves_on:
            before = AttemptBudget(before.tried, before.max_attempts + 1, now + routing.within_s)
            budget = None
        self._exchange.max_clusters = before.max_attempts
        self._attempts = before.failed(failed.stable_id)
        if not self._attempts.may_try(now):
            return None
        if budget is not None and not policy.is_local and not budget.take(now):
            routing.metrics.retries_denied.add()
            return None
        if self._exchange.configuration.is_retired:
            refusal = self._catch_up()
            if refusal is not None:
                return refusal
        reason = self._place(now)
        if reason is not None:
            return self._without_candidate(reason, now)
        routing.metrics.failovers.add(failed.name, failed.site, fault.cause)
        return self._routing.clusters.get(self._target.cluster)

    def _take_back(self, exchange: Exchange, reply: Reply) -> bool:
        """Return whether to drop this upstream response instead of sending it to the client.

        The client then gets another candidate's response, or an earlier server's refusal.
        """
        outliers = self._routing.outliers
        if self._retries_when_busy() and outliers.did_no_work(exchange, reply):
            return True
        if exchange.mcp is not None or exchange.says_unsent(reply):
            return False
        may_move = is_unserved(exchange, reply)
        if self._moves_long_prompts() and is_too_long(exchange, reply):
            # Only this prompt is too long for the server. The session is not bound to the next candidate, so
            # that its shorter prompts stay on the current one.
            self._session = None
            self._moves_on = self._has_alternative()
            if self._moves_on and exchange.first_refusal is None:
                exchange.first_refusal = as_response(exchange, reply)
        elif may_move and self._was_trial(exchange, reply):
            self._circuit_open += (self.candidate.stable_id,)
            self._moves_on = self._has_alternative()
        if not self._moves_on and may_move and exchange.first_refusal is not None:
            self._attempts = AttemptBudget(max_attempts=0)  # the client gets the first server's error
            return True
        return self._moves_on

    def _was_trial(self, exchange: Exchange, reply: Reply) -> bool:
        """Record an error response for server health, and return whether it repeats a known failure.

        A client's request to a server that is known to fail in this way is called a trial.
        """
        outliers = self._routing.outliers
        if reply.status in ERROR_STATUSES:
            return outliers.repeats_error(exchange, reply)
        return outliers.was_trial(exchange, reply)

    def _moves_long_prompts(self) -> bool:
        return (
            self._routing.moves_long_prompts and self._exchange.mcp is None and not self._exchange.is_external
        )

    def _has_alternative(self) -> bool:
        """Return whether the request could fail over to a candidate that it has not tried yet.

        A candidate that is at its concurrency limit counts too, because the request can queue for it.
        """
        decision = self._select_without((self.candidate.stable_id,))
        return decision.candidate is not None or decision.reason is _FULL

    def can_avoid_store(self) -> bool:
        """Return whether the request could fail over now to a server that reserves no money in the store."""
        exchange, routing = self._exchange, self._routing
        route = self._snapshot.routes.get((INFERENCE_MODEL, self._model))
        if route is None or not self._budget().failed(self.candidate.stable_id).may_try(routing.now()):
            return False
        excluded, tenant = [self.candidate.stable_id], exchange.tenant or ""
        for priced in pricing_filters(exchange, exchange.configuration):
            for each in route.candidates:
                if priced.needs_store_at(each, tenant) or priced.is_closed_at(each, tenant):
                    excluded.append(each.stable_id)
        return self._select_without(tuple(excluded)).candidate is not None

    def _select_without(self, excluded: tuple[str, ...]) -> Decision:
        """Return where the request would go next, apart from the *excluded* candidates and failing ones."""
        routing, policy, query = self._routing, self._routing.rules.policy, self._query()
        query.tried = (*query.tried, *excluded)
        query.circuit_open = self._circuit_open
        route = self._snapshot.routes[query.kind, query.name]
        query.tried = (
            *query.tried,
            *dead_ends(route, query, policy, routing.outliers.registry, routing.now()),
        )
        return select(self._snapshot, query, policy, usable=routing.serves(self._snapshot))

    def _budget(self) -> AttemptBudget:
        routing = self._routing
        return self._attempts or AttemptBudget(
            max_attempts=routing.max_attempts, until=self._began_at + routing.within_s
        )

    def _catch_up(self) -> Response | None:
        """Move the request to the current configuration and overlay, and recheck its identity and budget.

        Returns the refusal if the request is no longer allowed.
        """
        exchange = self._exchange
        outcome = move_to_current_config(exchange, self._routing)
        if isinstance(outcome, Response):
            return outcome
        if not self._adopt(outcome):
            return refuse(exchange, 503, "configuration_changed", retry_after_s=1)
        snapshot = outcome.snapshot_for(exchange, self._model)
        if snapshot is None:
            return refuse(exchange, 503, "no_overlay", "No routes are loaded yet.", retry_after_s=1)
        affordable = within_budget(exchange, snapshot, self._model)
        if affordable is None:
            return over_budget(exchange, snapshot)
        self._snapshot = affordable
        return None

    def _adopt(self, routing: RoutingState) -> bool:
        """Use the *routing* state of a reloaded configuration from now on, and return True.

        Returns False instead if the reload turned `spread: least_request` on or off, which needs another
        class.
        """
        if (routing.balancing is None) != (self._routing.balancing is None):
            return False
        self._routing = routing
        return True

    def _without_candidate(self, reason: Reason, now: float) -> Response | None:  # noqa: ARG002
        """Return None, so that the client gets the last attempt's error when no other candidate is left.

        `BalancedFailover` overrides this method to queue the request if the remaining candidates are only
        full.
        """
        return None

    def record(self) -> str:
        """Format the request's routing decision and its failed attempts as JSON fields for the access log."""
        routing, snapshot = self._routing, self._snapshot
        age_s = None if routing.age is None else routing.wall() - snapshot.accepted_at
        text = routing.records.record(snapshot, self._target, self._outcome, self._exchange.attempts, age_s)
        return f'{text},"logical_model":{json.dumps(self._model)}' if self._is_renamed else text

    def _place(self, now: float) -> Reason | None:
        """Select a candidate and route to it, or return the reason why there is none."""
        routing, exchange, query = self._routing, self._exchange, self._query()
        placed = routing.place(self._snapshot, query, self._session, now)
        reason = placed.decision.reason
        if reason is _FULL:  # not a decision yet: the request may wait
            return reason
        exchange.decision, exchange.session, self._outcome = reason, placed.key, placed.outcome
        routing.decision_counts[reason].value += 1
        if self._session is not None:
            routing.binding_counts[placed.outcome].value += 1
            if routing.shared is not None and placed.key is not None:
                routing.shared.note(placed.key, placed.outcome, now)
        candidate = placed.decision.candidate
        if candidate is None:
            return reason
        target = routing.target(self._snapshot, candidate)
        if self._attempts is None:
            routing.remember(self._snapshot, query, target, reason)
        self._send_to(target, now)
        return None

    def _query(self) -> RouteQuery:
        """Build the route query. A request advances round robin once, however many attempts it makes."""
        routing, model = self._routing, self._model
        query = RouteQuery(INFERENCE_MODEL if self._exchange.mcp is None else MCP_TOOL, model)
        query.tenant = self._exchange.tenant
        query.path = self._exchange.probe_path or self._exchange.request.path
        if self._attempts is not None:
            query.tried = self._attempts.tried
            query.declined = self._declined
            query.circuit_open = self._circuit_open
        route = self._snapshot.routes.get((query.kind, model))
        if route is not None and (routing.is_round_robin or route.ramping):
            if self._turn < 0:
                self._turn = routing.turn(model)
            query.turn = self._turn
        if routing.spreads_by_key:
            query.spread_key = (self._exchange.request_id or "").encode()
        return query

    def _name_model(self, model: str) -> None:
        """Write the chosen candidate's *model* into the request, in place of a logical model's name.

        On a failover, this replaces the model of the previous attempt. If the client asked for *model* itself
        and no attempt has renamed it, the request is left unchanged.
        """
        exchange, header = self._exchange, self._routing.model_header
        if model != self._model or self._is_renamed:
            self._is_renamed, exchange.model, exchange.logical_model = True, model, self._model
            replace_model(exchange.request, model)
            if header in exchange.request.fields:
                exchange.request.fields[header] = model.encode()

    def _send_to(self, target: RouteTarget, now: float) -> None:
        """Set the exchange fields and routing headers for *target*, replacing an earlier attempt's."""
        routing, exchange = self._routing, self._exchange
        if target.selected is None:
            routing.metrics.selections.add(target.candidate.name, target.candidate.site)
        else:
            target.selected.value += 1
        registry = routing.outliers.registry
        if routing.balancing is None:
            if self._is_retry:
                registry.open_requests.pop(exchange, None)
            registry.open_requests[exchange] = target.cluster
        if registry.troubled:
            registry.start_trial(target.cluster, now)
            registry.start_trial(target.stable_id, now, exchange.tenant)
        if (self._snapshot.is_derived or self._is_renamed) and exchange.model is not None:
            self._name_model(target.candidate.name)
        self._target = target
        exchange.cluster = target.cluster
        exchange.candidate = target.stable_id
        exchange.route = target.candidate
        exchange.trusts_unsent = target.trusts_unsent
        exchange.listed_at = routing.overlays.listed_at.get(target.stable_id, 0.0)
        exchange.overlays = routing.overlays
        exchange.credential = target.credential
        exchange.sent_at = now
        exchange.failover_s = routing.within_s
        exchange.is_unjudged = True
        exchange.on_left = routing.outliers.on_left
        exchange.probe_path = exchange.request.path
        exchange.is_external = target.candidate.external is True
        exchange.take_back = None if self._is_pinned else self._take_back
        exchange.holds_streams = self._retries_when_busy() or self._moves_long_prompts()
        # A paid API may still finish a request and bill for it, however silent it is.
        may_end = not (self._is_pinned or exchange.is_external or exchange.mcp is not None)
        exchange.finds_alternative = has_alternative_now if may_end else None
        self._set_headers(target)
        if may_end and target.is_hop and has_alternative(exchange, routing, self._snapshot, self._model):
            exchange.request.fields[HAS_ALTERNATIVE] = b"1"
        self._is_retry = True

    def _set_headers(self, target: RouteTarget) -> None:
        """Adjust the request's headers for the route *target*.

        A provider gateway gets the routing headers, and an external API that is called directly loses the
        headers that reveal the client's location. `Origin` and an earlier attempt's routing headers are
        always removed.
        """
        routing, exchange = self._routing, self._exchange
        fields = exchange.request.fields
        # Ollama and Anthropic take an Origin header to mean that a web page is calling them, and refuse the
        # request.
        fields.pop(b"origin", None)
        if self._is_retry:  # the previous target may have been a provider gateway
            for name in [name for name in fields if name.startswith(ROUTING_PREFIX)]:
                del fields[name]
        if target.is_hop:
            target.address_hop(fields, routing.new_id())
            if exchange.is_external and routing.filters_api_headers and exchange.mcp is None:
                fields[KEEP] = keep_list(exchange)
            if routing.names_routes:
                fields[NAME_BACKEND] = b"1"
        elif exchange.is_external:
            for name in CLIENT_DETAILS:
                fields.pop(name, None)

    def _retries_when_busy(self) -> bool:
        """Return whether the request may fail over when the current candidate refuses it as overloaded."""
        retried = self._routing.retried_clusters
        return bool(retried) and not retried.isdisjoint(self._exchange.cluster_names)
