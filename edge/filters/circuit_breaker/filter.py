"""Stops asking a cluster that keeps failing, and lets one request at a time find out whether it is back.

What the counts mean is `edge.filters.circuit_breaker.state`'s; here is who is asked about what. A failure is an answer of 500
or more, or none. A client that leaves says nothing about the cluster; neither does a pool of ours that is
full. Counts outlive a reload.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.circuit_breaker.options import Options
from edge.filters.circuit_breaker.state import Breaker, BreakerSettings, admit, forget_probe, record
from edge.filters.context import Setup, Unusable
from edge.wire.faults import Cause

_STATE: Final = ((b"x-circuit-state", b"open"),)


@dataclass(slots=True)
class Circuit:
    """One cluster's breaker as it is now."""

    breaker: Breaker = field(default_factory=Breaker)


class _Kind:
    """What the catalog and the order check ask."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"cluster"}))


@dataclass(frozen=True, slots=True)
class Rule:
    """name: of the cluster. circuit: its breaker, which outlives this rule."""

    name: str
    settings: BreakerSettings
    circuit: Circuit


@dataclass(frozen=True, slots=True)
class CircuitBreaker(_Kind):
    """rules: by cluster. asked: admitted requests -> the rule and index of the admitted attempt. probes:
    those of them that are half-open probes."""

    rules: Mapping[str, Rule]
    now: Callable[[], float]
    asked: dict[Exchange, tuple[Rule, int]] = field(default_factory=dict)
    probes: set[Exchange] = field(default_factory=set)

    @classmethod
    def build(cls, options: Options, setup: Setup) -> CircuitBreaker:
        for index, guarded in enumerate(options.clusters):
            if guarded.name not in setup.clusters:
                raise Unusable(f"no cluster {guarded.name!r}", "clusters", index, "name")
        rules = {
            guarded.name: Rule(
                guarded.name,
                guarded.settings,
                setup.kept.keep(f"{setup.place}/{guarded.name}", Circuit, Circuit),
            )
            for guarded in options.clusters
        }
        return cls(rules, setup.now)

    def on_body(self, exchange: Exchange) -> Response | None:
        """Admit one attempt. An open circuit fails over, or responds with 503 if no candidate is left."""
        if exchange.attempts:
            self.on_end(exchange)  # record the previous attempt
        rule = self.rules.get(exchange.cluster or "")
        if rule is None:
            return None
        wait_s = None if rule.circuit.breaker.opened_at is None else self._enter(exchange, rule)
        if wait_s is None:
            self.asked[exchange] = rule, len(exchange.attempts)
            return None
        exchange.skip_candidate(Cause.NO_ENDPOINT)
        return refuse(exchange, 503, "circuit_open", retry_after_s=wait_s, fields=_STATE)

    def _enter(self, exchange: Exchange, rule: Rule) -> int | None:
        """None when the request may go where the circuit is open; else after how many seconds one may."""
        admission = admit(rule.circuit.breaker, rule.settings, self.now())
        rule.circuit.breaker = admission.after
        if not admission.allowed:
            return admission.retry_after_s
        if admission.probe:
            self.probes.add(exchange)
        return None

    def on_end(self, exchange: Exchange) -> None:
        admitted = self.asked.pop(exchange, None)
        if admitted is None:
            return
        rule, attempt = admitted
        circuit, ok = rule.circuit, _verdict(exchange, attempt)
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


def _verdict(exchange: Exchange, attempt: int) -> bool | None:
    """Whether the attempt with this index succeeded; None if it says nothing about its cluster."""
    if attempt < len(exchange.attempts):
        return None if exchange.attempts[attempt].cause is Cause.FULL else False
    if exchange.fault is not None:
        return None if exchange.fault.cause is Cause.FULL else False
    if exchange.refusal is not None or exchange.status is None:
        return None
    return exchange.status < 500
