"""Price a request: its reservation beforehand, an estimate while it runs, and its final charges.

A final price is computed twice: for the usage that the API reported, and for that usage plus the estimate of
the unreported rest. The difference is recorded as the estimated charge. So the total uses the rates for the
request's full size, and no per-request fee counts twice. If the API reports a cost itself, that cost is
normally used instead.
"""

import math
from dataclasses import replace
from typing import Final

from edge.chain import Exchange
from edge.filters.metering.media import (
    IMAGES,
    MEDIA_ROUTES,
    most_units,
    subtitle_seconds,
    usual_units,
    with_media_parts,
)
from edge.filters.metering.meter import TokenMeter
from edge.money.prices.price_list import SPECIAL_TIERS, PriceList
from edge.money.prices.sent_names import Naming
from edge.money.prices.units import TOOL_CALLS, Tier, Units, read_report, within_totals
from edge.money.storage.charges import Basis, Charge
from edge.money.tenant_spend import SpendCounter
from edge.money.tokens.token_usage import Tokens
from grid.contract.listings import reports_costs
from grid.contract.vendor_urls import vendor_id

_LARGEST_CONTEXT: Final = 1_000_000
_TEXT_INPUTS: Final = ("input_tokens", "cache_write_tokens", "cache_write_1h_tokens")
_MEDIA_INPUTS: Final = ("input_audio_tokens", "input_image_tokens", "input_video_tokens")


def most_usd(meter: TokenMeter, prices: PriceList, wall: float) -> float:
    """Return the US dollars to reserve for a request: a generous bound on its usage, at the highest rates."""
    request = meter.request_cost
    prompt, output = meter.most_tokens()
    if request.may_fill_context:
        prompt = _context_tokens(prices)
    units = most_units(meter.path, request)
    prompt = min(prompt, _LARGEST_CONTEXT) + int(units.pop("input_tokens", 0))
    output = max(output, int(units.pop("output_tokens", 0)))
    units |= {"requests": 1, "web_searches": request.hosted_calls}
    inputs = _TEXT_INPUTS + _MEDIA_INPUTS if request.has_media else _TEXT_INPUTS

    def usd_in(tier: Tier) -> float:
        rates = prices.rates(prompt, wall, tier).per_unit
        input_rate = max(rates.get(unit, 0.0) for unit in inputs)
        output_rate = max((rate for unit, rate in rates.items() if unit.startswith("output_")), default=0.0)
        fees = sum(count * rates.get(unit, 0.0) for unit, count in units.items())
        return prompt * input_rate + output * output_rate + fees

    # An API may serve a request in the standard tier, although it asked for a cheaper one.
    return max(usd_in(request.tier), usd_in({})) if request.tier else usd_in({})


def running_charge(exchange: Exchange, meter: TokenMeter, prices: PriceList, wall: float) -> Charge:
    """Return the provisional charge of a running request, which stays booked if the gateway is killed."""
    charge = _with_cache(meter, meter.tokens_if_killed(exchange))
    charge.usd = charge.usd_at(prices.rates(charge.input_tokens, wall, meter.request_cost.tier).text)
    return charge


def final_charges(
    meter: TokenMeter,
    prices: PriceList,
    wall: float,
    cached_share: float = 0.0,
    naming: Naming = Naming.USUAL,
) -> dict[Basis, Charge]:
    """Price an ended request, and return its charges by basis, such as reported or estimated usage.

    `meter.settle` must have been called first.

    Args:
        cached_share: The part of an estimated prompt that the API probably had in its cache.
        naming: How the name that was sent bears on *prices*.
    """
    reported = _with_cache(meter, meter.tokens or (0, 0))
    estimated = Charge(*meter.estimated, cache_read_tokens=int(meter.estimated[0] * cached_share))
    if meter.reported_usd is not None and not (meter.is_cost_partial and prices.is_known):
        reported.add(estimated)
        return {Basis.COST: replace(reported, usd=meter.reported_usd)}
    if meter.tokens is None and not any(meter.estimated) and (meter.has_failed or meter.is_unanswered):
        return {Basis.DETAILED_ESTIMATE: Charge(unpriced_requests=1)} if meter.is_unanswered else {}

    request = meter.request_cost
    report = read_report(meter.report_texts, meter.path, prices.listing)
    tier = request.tier | report.tier
    report.units = within_totals(report.units, reported.units)
    cost = prices.cost(with_media_parts(report.units, meter.path, request), tier, wall)
    reported.usd = cost.usd

    unreported = _unreported_units(meter, estimated, report.units)
    if any(unreported.values()):
        whole = report.units | {unit: count + report.units.get(unit, 0) for unit, count in unreported.items()}
        cost = prices.cost(with_media_parts(whole, meter.path, request), tier, wall)
        estimated.usd = max(0.0, cost.usd - reported.usd)

    is_unreported_image = meter.tokens is None and meter.path.endswith(IMAGES) and cost.usd > 0
    has_unseen_calls = cost.usd > 0 and _hides_tool_calls(meter, report.units)
    if has_unseen_calls and "requests" in prices.rates(0, wall).per_unit:  # that fee covers them
        has_unseen_calls = False
    lacks_rate = not cost.is_complete or (meter.has_other_model and cost.usd > 0)
    lacks_rate |= naming is Naming.UNPRICED
    if meter.is_unanswered:  # what it did report is exact
        estimated.unpriced_requests = 1
    elif lacks_rate or has_unseen_calls or is_unreported_image:
        (estimated if meter.tokens is None else reported).unpriced_requests = 1

    text_price = prices.rates(reported.input_tokens + estimated.input_tokens, wall).text
    text_usd = reported.usd_at(text_price) + estimated.usd_at(text_price)
    is_long = text_price != prices.rates(0, wall).text  # daily totals would not show it
    is_detailed = is_long or _has_details(meter, report.units, tier) or not math.isclose(cost.usd, text_usd)
    is_detailed |= naming is not Naming.USUAL  # so that `reprice` does not apply the usual prices
    charges = {Basis.DETAILED_ESTIMATE if is_detailed else Basis.ESTIMATE: estimated}
    if meter.reported_usd is None:
        charges[Basis.DETAILED if is_detailed else Basis.TOKENS] = reported
    else:
        charges[Basis.COST] = replace(reported, usd=meter.reported_usd)
    return {basis: charge for basis, charge in charges.items() if charge != Charge()}


def discard_resold_zero(meter: TokenMeter, vendor: str, url: str) -> None:
    """Forget a reported cost of 0, unless the API at *url* is known to report what it bills.

    A reseller bills by its own prices, and may pass on the model maker's field with 0 in it.
    """
    if meter.reported_usd == 0 and not reports_costs(vendor or vendor_id(url), url):
        meter.reported_usd = None


def total_usd(charges: dict[Basis, Charge]) -> float:
    """Return the cost of a request with these *charges*."""
    return math.fsum(charge.usd for charge in charges.values())


def add_to_spend(meter: TokenMeter, tenant: str, spend: SpendCounter) -> bool:
    """Add a priced request's cost to the tenant's spend for Grid's budgets, at most once.

    Returns whether the cost is now included in *spend*.
    """
    if meter.usd is not None and not meter.is_in_spend:
        meter.is_in_spend = spend.add(tenant, meter.usd * 1e6)
    return meter.is_in_spend


def _unreported_units(meter: TokenMeter, estimated: Charge, reported: Units) -> Units:
    """Return the estimate of the billable units, such as tokens or audio seconds, that the API left out.

    For a speech, transcription or image request without reported tokens, this also updates the token counts
    in *estimated*.
    """
    request = meter.request_cost
    units: Units = {}
    if meter.tokens is None and meter.path.endswith(MEDIA_ROUTES) and not meter.is_unanswered:
        likely_seconds = max(request.audio_seconds, subtitle_seconds(meter.plain_ending))
        seconds = reported.get("input_audio_seconds", likely_seconds)
        units = usual_units(meter.path, replace(request, audio_seconds=seconds))
        estimated.input_tokens += int(units.get("input_tokens", 0))
        estimated.output_tokens = int(units["output_tokens"])
    elif request.wants_audio:
        units["output_audio_tokens"] = estimated.output_tokens
    return units | estimated.units


def _hides_tool_calls(meter: TokenMeter, units: Units) -> bool:
    """Return whether the API may have run billable tools, such as web search, that were not counted.

    For example, a chat completion does not list such calls.
    """
    if not meter.request_cost.hosted_calls:
        return False
    return meter.was_scanned or (meter.path.endswith(b"/completions") and "web_searches" not in units)


def _has_details(meter: TokenMeter, units: Units, tier: Tier) -> bool:
    """Return whether the request's price may depend on more than its token totals.

    Examples are hosted tool calls, audio, images and a special service tier.
    """
    if meter.has_other_model or _hides_tool_calls(meter, units):
        return True
    if meter.is_unanswered or meter.request_cost.wants_audio or meter.path.endswith(MEDIA_ROUTES):
        return True
    return not SPECIAL_TIERS.isdisjoint(tier.values()) or any(unit in units for unit in TOOL_CALLS.values())


def _context_tokens(prices: PriceList) -> int:
    """Return the most prompt tokens to reserve for: the model's context window, or a million.

    The million applies if the context window is unknown, or if the model has a long-prompt price, which may
    apply beyond the listed context.
    """
    if prices.listing is None or prices.long_context_starts:
        return _LARGEST_CONTEXT
    return prices.listing.info.context_window or _LARGEST_CONTEXT


def _with_cache(meter: TokenMeter, tokens: Tokens) -> Charge:
    return Charge(tokens[0], tokens[1], meter.cache_read, meter.cache_write, meter.long_cache_write)
