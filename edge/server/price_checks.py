"""Check that a configuration's budgets and caps have the prices that they need."""

from itertools import starmap
from typing import Final

from edge.config.load import LoadedConfig
from edge.config.problems import ConfigProblem
from edge.config.short_form import BUDGETS
from edge.filters.usage.filter import Usage
from edge.filters.usage.options import read_budgets
from edge.server.account_checks import check_accounts
from edge.server.cache_price_checks import check_cache_prices
from edge.server.price_findings import Chains, Findings, usage_filters

type Problems = list[ConfigProblem]

IDLE_BUDGET: Final = "limits nothing, because no upstream has spending"
_GIVE_PRICES: Final = "set the input and output prices in its spending, or 0 if it is free"
_NO_OUTPUT_PRICE: Final = (
    "has an input_price and no output_price, so generated text is unpriced, and is refused under a budget or "
    "cap. Set output_price; for a model that generates no text, `output_price: 0` silences this warning"
)


def check_prices(
    loaded: LoadedConfig, chains: Chains, previous: Chains, *, is_check: bool = False
) -> tuple[Problems, Problems]:
    """Return the errors and the warnings. Blocks, since a usage file may have to be read.

    *previous* has the chains that are in force during a reload, and *is_check* is True for `-t`.
    """
    found = Findings({}, {})
    check_accounts(found, chains, previous)
    check_cache_prices(found, chains, previous, is_start=not (previous or is_check))
    for usage in usage_filters(chains):
        if loaded.gateway.topology is None:  # which may bring prices
            found.warnings.update({(*usage.path, name): IDLE_BUDGET for name in idle_budgets(usage)})
        for tariff in usage.book.configured.values():
            if tariff.prices.lacks_output_price:
                found.warnings.setdefault((*usage.path, *tariff.source), _NO_OUTPUT_PRICE)
    problem = loaded.document.problem
    return list(starmap(problem, found.errors.items())), list(starmap(problem, found.warnings.items()))


def idle_budgets(usage: Usage) -> list[str]:
    """Return the names of the filter's budgets, if it has no prices."""
    stated = [name for name in BUDGETS if getattr(usage.options, name) is not None]
    return [] if usage.book.all_tariffs() else stated


def unheld_budgets(chains: Chains) -> list[str]:
    """Return a message for each price that an inherited budget lacks. It never fails a reload."""
    messages = []
    for usage in usage_filters(chains):
        if not usage.budgets.are_set or read_budgets(usage.options).are_set:
            continue
        tariffs = usage.book.all_tariffs()
        if not tariffs:
            messages.append(f"the budget that this gateway inherits {IDLE_BUDGET}: {_GIVE_PRICES}")
        for tariff in tariffs:
            if tariff.source and not (tariff.prices.is_known or usage.book.reports_cost(tariff)):
                where = f"{tariff.payee.model} at {tariff.cluster}"
                messages.append(f"the budget that this gateway inherits cannot count {where}: {_GIVE_PRICES}")
    return list(dict.fromkeys(messages))
