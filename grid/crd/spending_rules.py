"""The rules for a paid API's `spending`, which API servers and a site's folder both apply.

A stored provider that breaks a rule keeps working and may be edited, but no edit may newly break one.

Each rule has one form for a new object and one for an update. A single form would need `optionalOldSelf`, and
kube-apiserver then cannot bound the cost of a loop over the old object's models.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from grid.crd.expressions import Expression, count, every, has, just_one, literal, size, value

INSIDE_THE_GRID: Final = ("local", "remote")
"""The values of `backendKind` for a grid's own servers. Any other provider counts as a paid API."""

_PRICES: Final = ("inputPrice", "outputPrice", "cacheReadPrice", "cacheWritePrice", "longCacheWritePrice")
_LACKS_OWN_PRICES: Final = ~has("each.prices")


class _Rule(NamedTuple):
    for_new: Expression
    for_update: Expression
    message: str


def _is_paid(spec: str) -> Expression:
    return ~value(f"{spec}.backendKind", default="").is_in(INSIDE_THE_GRID)


def _is_free(prices: str) -> Expression:
    both = value(f"{prices}.inputPrice", default=1.0) + value(f"{prices}.outputPrice", default=1.0)
    return both.equals(0.0)


def _lacks_cap(spec: str) -> Expression:
    spending = f"{spec}.spending"
    can_spend = has(spending) | has(f"{spec}.modelDiscovery") | ~size(f"{spec}.models").equals(0)
    # kubectl drops an empty value, so a forgotten amount must not count as "no limit".
    has_cap = has(f"{spending}.usdPerDay") | has(f"{spending}.usdPerMonth")
    is_unlimited = value(f"{spending}.unlimited", default=False)
    is_free = _is_free(spending) & every(f"{spec}.models", _LACKS_OWN_PRICES | _is_free("each.prices"))
    return _is_paid(spec) & can_spend & ~(has_cap | is_unlimited | is_free)


def _states_a_price(spec: str) -> Expression:
    first, *others = [value(f"{spec}.spending.{name}", default=0.0) for name in _PRICES]
    is_above_zero = ~sum(others, first).equals(0.0)
    return _is_paid(spec) & (is_above_zero | has(f"{spec}.spending.listedAs"))


def _cap_rule() -> _Rule:
    adds_spending = has("self.spending") & ~has("oldSelf.spending")
    return _Rule(
        ~_lacks_cap("self"),
        ~_lacks_cap("self") | (_lacks_cap("oldSelf") & ~adds_spending),
        "a paid API needs a cap, as in `spending: {usdPerMonth: 100}`, or `unlimited: true` in spending. "
        "If it is free, set inputPrice and outputPrice to 0 there",
    )


def _shared_price_rule() -> _Rule:
    covered = count("self.models", _LACKS_OWN_PRICES)
    covered_before = _states_a_price("oldSelf").choose(count("oldSelf.models", _LACKS_OWN_PRICES), literal(0))
    return _Rule(
        ~_states_a_price("self") | covered.is_at_most(literal(1)),
        # A third `count` would exceed an API server's cost limit.
        ~_states_a_price("self")
        | just_one("self.models", _LACKS_OWN_PRICES)
        | covered.is_at_most(covered_before),
        "the prices or listedAs in a paid API's spending may cover only one model: give each other model its "
        "own `prices`, or remove them from spending if the vendor lists every model",
    )


_RULES: Final = (_cap_rule(), _shared_price_rule())


def cel_rules() -> dict[str, str]:
    """Return each CEL rule of an InferenceProvider's spec, with its message."""
    rules = {}
    for rule in _RULES:
        rules[f"oldSelf.hasValue() || {rule.for_new.cel}"] = rule.message
        rules[rule.for_update.cel] = rule.message
    return rules


def broken_rules(spec: Mapping[str, Any], stored: Mapping[str, Any] | None = None) -> list[str]:
    """Return the message of each rule that *spec* breaks, as a new provider or as an edit of *stored*."""
    messages = []
    for rule in _RULES:
        holds = rule.for_new if stored is None else rule.for_update
        if not holds.evaluate({"self": spec, "oldSelf": stored}):
            messages.append(rule.message)
    return messages
