"""Stop sending requests to a failing cluster, then probe it with one request at a time.

`edge.filters.failure_policy` says which failures count. While all of them could have been caused by one
tenant's requests, the circuit opens only for that tenant. Breaker state survives reloads.

A static route has one circuit for its cluster. A request that is routed by model has one for each candidate,
because a cluster can be a whole site, whose models fail independently.
"""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Reply, Response, Traits, refuse
from edge.filters.circuit_breaker.options import Options
from edge.filters.circuit_breaker.state import BreakerSettings, BreakerState, admit, forget_probe, record
from edge.filters.context import FilterContext
from edge.filters.failure_policy import BY_CAUSE, final_result, has_begun_well
from edge.filters.secret_reader import FilterConfigError
from edge.routing.health.server_health import Result
from edge.wire.faults import Cause
from grid.contract.names import is_api_cluster, site_cluster
from grid.contract.overlay import MAX_ALL_CANDIDATES
from grid.telemetry.metrics import Counter

log = logging.getLogger("edge.circuit_breaker")

_STATE: Final = ((b"x-circuit-state", b"open"),)
_FAILURES: Final = (Result.ERROR, Result.SILENCE, Result.UNAVAILABLE, Result.NOT_READY)
_IDLE_WINDOWS: Final = 3  # recovery windows without a request, after which an open circuit is out of date


@dataclass(slots=True)
class Circuit:
    """One cluster's or candidate's breaker. `tenant` is set while all current failures are that tenant's."""

    breaker: BreakerState = field(default_factory=BreakerState)
    tenant: str | None = None
    is_proven: bool = False  # the latest failure is one that no request can cause
    asked_at: float = 0.0  # when a request last met it open
    listed_at: float = 0.0  # `Exchange.listed_at` of the latest request

    def exempts(self, tenant: str | None) -> bool:
        return self.tenant is not None and tenant != self.tenant

    def state(self) -> str:
        if self.breaker.opened_at is None:
            return "closed"
        if self.breaker.probe_at is not None:
            return "half_open"
        return "open" if self.tenant is None else "open_for_tenant"


class CandidateCircuits:
    """The circuits of one cluster's candidates, which survive reloads."""

    def __init__(self) -> None:
        self._circuits: dict[str, Circuit] = {}

    def circuit_of(self, key: str) -> Circuit:
        circuit = self._circuits.get(key)
        if circuit is None:
            if len(self._circuits) >= MAX_ALL_CANDIDATES:  # most of them have left the overlay
                self._circuits.clear()
            circuit = Circuit()
            self._circuits[key] = circuit
        return circuit


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"cluster"}))


@dataclass(frozen=True, slots=True)
class CircuitRule:
    """One cluster's breaker settings and a circuit, which survives reloads.

    model: the model of the candidate that `circuit` belongs to; empty for the cluster's own circuit.
    """

    name: str
    settings: BreakerSettings
    circuit: Circuit
    candidates: CandidateCircuits = field(default_factory=CandidateCircuits)
    model: str = ""

    def for_attempt(self, exchange: Exchange) -> CircuitRule:
        """Return the rule with the circuit of the attempt's candidate, or this rule on a static route."""
        if exchange.candidate is None:
            return self
        route = exchange.route
        # At a provider gateway, the cluster is one backend, so the model identifies the candidate.
        model = (exchange.model or "") if route is None else route.name
        circuit = self.candidates.circuit_of(model if route is None else route.stable_id)
        return CircuitRule(self.name, self.settings, circuit, self.candidates, model)


@dataclass(frozen=True, slots=True)
class CircuitBreaker(_FilterMetadata):
    """The circuit breaker filter.

    rules: each cluster's breaker settings and circuit, by cluster name.
    in_flight: the rule and attempt index of each admitted request.
    probes: the admitted requests that are half-open probes.
    """

    rules: Mapping[str, CircuitRule]
    now: Callable[[], float]
    changes: Counter
    in_flight: dict[Exchange, tuple[CircuitRule, int]] = field(default_factory=dict)
    probes: set[Exchange] = field(default_factory=set)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> CircuitBreaker:
        for index, cluster in enumerate(options.clusters):
            if cluster.name != "*" and not context.may_have_cluster(cluster.name):
                raise FilterConfigError(f"no cluster {cluster.name!r}", "clusters", index, "name")
        listed = {cluster.name: cluster.settings for cluster in options.clusters}
        sites = context.topology.sites() if context.topology else {}
        rules = {}
        for name in context.clusters:
            settings = listed.get(name)
            if settings is None and name in sites and is_api_cluster(name, sites[name]):
                settings = listed.get(site_cluster(sites[name]))  # a paid API inherits its site's entry
            settings = settings or listed.get("*")
            if settings is not None:
                state_id = f"{context.filter_id}/{name}"
                circuit = context.state.get_or_create(state_id, Circuit, Circuit)
                candidates = context.state.get_or_create(state_id, CandidateCircuits, CandidateCircuits)
                rules[name] = CircuitRule(name, settings, circuit, candidates)
        return cls(rules, context.now, context.metrics.circuit_changes)

    def on_body(self, exchange: Exchange) -> Response | None:
        """Admit one attempt. An open circuit fails over, or responds with 503 if no candidate is left."""
        if exchange.attempts:
            self.on_end(exchange)  # record the previous attempt
        rule = self.rules.get(exchange.cluster or "")
        if rule is None:
            return None
        rule = rule.for_attempt(exchange)
        if exchange.listed_at > rule.circuit.listed_at:
            rule.circuit.listed_at = exchange.listed_at
            # Grid has seen the candidate fail and recover since the last request, so an open circuit is out
            # of date.
            self._close_provisionally(rule)
        wait_s = None if rule.circuit.breaker.opened_at is None else self._admit_probe(exchange, rule)
        if wait_s is None:
            self.in_flight[exchange] = rule, len(exchange.attempts)
            return None
        cause = Cause.NO_ENDPOINT if rule.circuit.tenant is None else Cause.TENANT_CIRCUIT_OPEN
        exchange.skip_candidate(cause, is_unproven=not rule.circuit.is_proven, is_circuit_open=True)
        return refuse(exchange, 503, "circuit_open", retry_after_s=wait_s, fields=_STATE)

    def _admit_probe(self, exchange: Exchange, rule: CircuitRule) -> int | None:
        """Decide on a request to an open circuit: return None to admit it, or else the seconds to wait.

        The request is admitted as the half-open probe, or because the circuit is open only for another
        tenant. It is also admitted if the circuit has seen no request for three recovery windows. The circuit
        then closes, and a single failure opens it again.
        """
        if rule.circuit.exempts(exchange.tenant):
            return None
        circuit, now = rule.circuit, self.now()
        idle_s = now - max(circuit.asked_at, circuit.breaker.opened_at or 0.0)
        circuit.asked_at = now
        # A standby cluster gets no requests while the preferred one works, so it can recover without the
        # breaker noticing. Its circuit would then admit only one probe when all the traffic moves to it.
        if circuit.breaker.probe_at is None and idle_s >= _IDLE_WINDOWS * rule.settings.window_s:
            self._close_provisionally(rule)
            return None
        admission = admit(circuit.breaker, rule.settings, now)
        self._update(rule, admission.after, rule.circuit.tenant)
        if not admission.allowed:
            return admission.retry_after_s
        if admission.probe:
            self.probes.add(exchange)
        return None

    def _close_provisionally(self, rule: CircuitRule) -> None:
        """Let an open circuit take all requests instead of one probe, until one of them fails."""
        if rule.circuit.breaker.opened_at is not None:
            self._update(rule, BreakerState(rule.settings.failures - 1), rule.circuit.tenant)

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Record a half-open probe's outcome as soon as its response headers arrive.

        A model's 2xx answer is recorded later instead, because its body may still be an error.
        """
        is_probe = bool(self.probes) and not reply.local and exchange in self.probes
        if is_probe and exchange.observer is None:
            self.on_end(exchange)

    def on_stream(self, exchange: Exchange) -> None:
        """Record a streaming probe's success at its first good event, since it may stream for minutes."""
        if self.probes and exchange in self.probes and has_begun_well(exchange):
            self.on_end(exchange)

    def on_end(self, exchange: Exchange) -> None:
        admitted = self.in_flight.pop(exchange, None)
        if admitted is None:
            return
        rule, attempt = admitted
        circuit, outcome = rule.circuit, _outcome(exchange, attempt)
        breaker = circuit.breaker
        probe = bool(self.probes) and exchange in self.probes
        if probe:
            self.probes.remove(exchange)
        if outcome is None:
            if probe:
                self._update(rule, forget_probe(breaker), circuit.tenant)
            return
        ok = outcome == "ok"
        if ok and not breaker.failures:
            return
        decides = probe or circuit.exempts(exchange.tenant)
        if breaker.opened_at is None or decides:
            is_one_tenant = outcome == "tenant" and (
                not breaker.failures or circuit.tenant == exchange.tenant
            )
            circuit.is_proven = outcome == "cluster"
            after = record(breaker, rule.settings, self.now(), ok=ok, probe=decides)
            self._update(rule, after, exchange.tenant if is_one_tenant else None)

    def _update(self, rule: CircuitRule, breaker: BreakerState, tenant: str | None) -> None:
        """Store a circuit's new breaker state, and log and count a change such as closed to open.

        *tenant* is the one tenant to which the current failures belong, or None.
        """
        circuit = rule.circuit
        before = circuit.state()
        circuit.breaker, circuit.tenant = breaker, tenant
        after = circuit.state()
        if after != before:
            self.changes.add(rule.name, after)
            facts = {"cluster": rule.name, "state": after, "previous_state": before}
            if rule.model:
                facts["model"] = rule.model
            log.warning("circuit breaker", extra=facts)


def _outcome(exchange: Exchange, attempt: int) -> str | None:
    """Classify an attempt for the circuit breaker, or return None if the attempt does not count.

    The result is "ok", "tenant" for a failure that the tenant's own request could have caused, or "cluster"
    for a failure that no request can cause.
    """
    if attempt < len(exchange.attempts):
        return BY_CAUSE[exchange.attempts[attempt].cause].breaker
    if exchange.fault is not None:
        return BY_CAUSE[exchange.fault.cause].breaker
    if exchange.refusal is not None or exchange.status is None or exchange.was_shed:
        return None
    result = final_result(exchange)
    if result is Result.ABANDONED or (result is Result.SHED and exchange.status != 429):
        return None
    return "tenant" if result in _FAILURES else "ok"
