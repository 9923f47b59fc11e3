"""Decide whether a route costs nothing, so that a tenant whose budget is used up may still take it. No I/O.

The prices are those that would be booked: the upstream's tariff, or else a quota's for the model. A cost that
the API has reported beats both. The answer is None if the evidence settles nothing: a budget treats such a
route as paid, but no report may say that it is.
"""

from collections.abc import Container, Sequence

from edge.money.prices.model_prices import ModelPrices, last_prices
from edge.money.prices.tariffs import Payee, Tariff
from grid.contract.overlay import Candidate


def is_free_by_tariff(tariff: Tariff | None, cost_reporters: Container[Payee], wall: float) -> bool | None:
    """Return whether an upstream's *tariff* makes it free at the Unix time *wall*.

    The result is False if the upstream is among the *cost_reporters*, which have reported a cost. Otherwise
    it is None if there is no tariff, or its prices are unknown.
    """
    if tariff is None:
        return None
    if tariff.payee in cost_reporters:
        return False
    return tariff.prices.is_free(wall) if tariff.prices.is_known else None


def is_free_by_quotas(quotas: Sequence[ModelPrices], candidate: Candidate) -> bool | None:
    """Return whether *candidate* is free according to the model prices in the `quota` filters.

    Use this for a candidate without prices of its own. The last of *quotas* that prices its model decides:
    the result is False if a price is above 0, and None if no quota prices the model. Prices of 0 give True,
    or None if the candidate may still bill because it is external or has reported a cost.
    """
    prices = last_prices(quotas, candidate.name)
    if prices is None:
        return None
    if not prices.is_free(0.0):  # typed prices are the same at any time
        return False
    # No file records these reports, so an API outside the grid may have sent one to another process.
    may_bill = candidate.external or any(candidate.stable_id in each.cost_reporters for each in quotas)
    return None if may_bill else True
