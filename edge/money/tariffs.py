"""Each paid upstream's price and caps, and the name under which its spend is kept."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

from edge.config.spending import Price, Spending

ANY_EXTERNAL: Final = ""
"""In place of a cluster or `billed_as`: a model's external candidates together."""
UNPRICED: Final = "-"
"""In place of `billed_as`: an upstream that has no price but reports a cost. No cap counts it."""


class Payee(NamedTuple):
    """Where money goes. Either part may change without restarting a cap."""

    model: str
    billed_as: str


@dataclass(frozen=True, slots=True)
class Tariff:
    """The terms of one model at one cluster. output_limit: as in `PaidUpstream`."""

    cluster: str
    payee: Payee
    spending: Spending
    price: Price
    output_limit: int | None
