"""Stop sending requests to a failing cluster, then probe it with one request at a time.

A failure is a 5xx response or no response. A client disconnect or a full local pool does not count. Breaker
state survives reloads.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.circuit_breaker.options import Options
from edge.filters.circuit_breaker.state import BreakerSettings, BreakerState, admit, forget_probe, record
from edge.filters.context import FilterConfigError, FilterContext
from edge.wire.faults import Cause

_STATE: Final = ((b"x-circuit-state", b"open"),)


@dataclass(slots=True)
class Circuit:
    """Mutable holder of one cluster's breaker state."""

    breaker: BreakerState = field(default_factory=BreakerState)


class _FilterMetadata:
    """Class attributes read by the filter registry and the order check."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"cluster"}))


@dataclass(frozen=True, slots=True)
class CircuitRule:
    """One cluster's breaker settings and its circuit, which survives reloads."""

    name: str
    settings: BreakerSettings
    circuit: Circuit


@dataclass(frozen=True, slots=True)
class CircuitBreaker(_FilterMetadata):
    """The circuit breaker filter.

    rules: by cluster name.
    in_flight: the rule and attempt index of each admitted request.
    probes: the admitted requests that are half-open probes.
    """

    rules: Mapping[str, CircuitRule]
    now: Callable[[], float]
    in_flight: dict[Exchange, tuple[CircuitRule, int]] = field(default_factory=dict)
    probes: set[Exchange] = field(default_factory=set)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> CircuitBreaker:
        for index, cluster in enumerate(options.clusters):
            if cluster.name not in context.clusters:
                raise FilterConfigError(f"no cluster {cluster.name!r}", "clusters", index, "name")
        rules = {
            cluster.name: CircuitRule(
                cluster.name,
                cluster.settings,
                context.state.get_or_create(f"{context.filter_id}/{cluster.name}", Circuit, Circuit),
            )
            for cluster in options.clusters
        }
        return cls(rules, context.now)

    def on_body(self, exchange: Exchange) -> Response | None:
        """Admit one attempt. An open circuit fails over, or responds with 503 if no candidate is left."""
        if exchange.attempts:
            self.on_end(exchange)  # record the previous attempt
        rule = self.rules.get(exchange.cluster or "")
        if rule is None:
            return None
        wait_s = None if rule.circuit.breaker.opened_at is None else self._admit_probe(exchange, rule)
        if wait_s is None:
            self.in_flight[exchange] = rule, len(exchange.attempts)
            return None
        exchange.skip_candidate(Cause.NO_ENDPOINT)
        return refuse(exchange, 503, "circuit_open", retry_after_s=wait_s, fields=_STATE)

    def _admit_probe(self, exchange: Exchange, rule: CircuitRule) -> int | None:
        """Admit a request to an open circuit and return None, or return the seconds to wait."""
        admission = admit(rule.circuit.breaker, rule.settings, self.now())
        rule.circuit.breaker = admission.after
        if not admission.allowed:
            return admission.retry_after_s
        if admission.probe:
            self.probes.add(exchange)
        return None

    def on_end(self, exchange: Exchange) -> None:
        admitted = self.in_flight.pop(exchange, None)
        if admitted is None:
            return
        rule, attempt = admitted
        circuit, ok = rule.circuit, _attempt_succeeded(exchange, attempt)
        breaker = circuit.breaker
        probe = bool(self.probes) and exchange in self.probes
        if probe:
            self.probes.remove(exchange)
        if ok and not breaker.failures and breaker.opened_at is None:
            return
        if ok is not None:
            circuit.breaker = record(breaker, rule.settings, self.now(), ok=ok, probe=probe)
        elif probe:
            circuit.breaker = forget_probe(breaker)


def _attempt_succeeded(exchange: Exchange, attempt: int) -> bool | None:
    """Whether the attempt with this index succeeded; None if it says nothing about its cluster."""
    if attempt < len(exchange.attempts):
        return None if exchange.attempts[attempt].cause is Cause.FULL else False
    if exchange.fault is not None:
        return None if exchange.fault.cause is Cause.FULL else False
    if exchange.refusal is not None or exchange.status is None:
        return None
    return exchange.status < 500
