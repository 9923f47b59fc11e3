"""Turn a request's tokens into charges, with what the API reported apart from what is estimated."""

from __future__ import annotations

from edge.filters.metering.meter import TokenMeter
from edge.money.charges import Basis, Charge
from edge.money.tariffs import Tariff
from edge.telemetry.token_usage import Tokens


def final_charges(meter: TokenMeter, tariff: Tariff | None, wall: float) -> dict[Basis, Charge]:
    """Return the charges of a request that `meter` has settled."""
    reported = _with_cache(meter, meter.tokens or (0, 0))
    estimated = Charge(*meter.estimated)
    if meter.reported_usd is not None:
        reported.usd = meter.reported_usd
        if tariff is None or not meter.is_cost_partial:
            reported.add(estimated)
            return {Basis.COST: reported}
    if tariff is None:
        return {}
    price = tariff.prices.price(reported.input_tokens + estimated.input_tokens, wall)
    charges = {}
    if meter.reported_usd is not None:
        charges[Basis.COST] = reported
    elif meter.tokens is not None:
        reported.usd = reported.usd_at(price)
        charges[Basis.TOKENS] = reported
    if any(meter.estimated):
        estimated.usd = estimated.usd_at(price)
        charges[Basis.ESTIMATE] = estimated
    return charges


def running_charge(meter: TokenMeter, tariff: Tariff, now: float, wall: float) -> Charge:
    """Return what stays booked for a running request if the gateway is killed before its next save."""
    charge = _with_cache(meter, meter.tokens_if_killed(now))
    charge.usd = charge.usd_at(tariff.prices.price(charge.input_tokens, wall))
    return charge


def most_usd(tokens: Tokens, tariff: Tariff, wall: float) -> float:
    return tariff.prices.price(tokens[0], wall).most_micro_usd(*tokens) / 1e6


def _with_cache(meter: TokenMeter, tokens: Tokens) -> Charge:
    return Charge(tokens[0], tokens[1], meter.cache_read, meter.cache_write, meter.long_cache_write)
