"""Usage by tenant and model, and its bounds."""

import pytest

from edge.money.tokens.token_usage import UsageReader
from edge.money.usage_ledger import MAX_MODELS, MAX_ROWS, UsageLedger

ONE = [1, 2, 3, 0, 0, 0, 0]


def test_invented_models_cost_other_tenants_no_room() -> None:
    ledger = UsageLedger()
    ledger.merge({"acme": {f"m{n}": ONE for n in range(MAX_MODELS + 5)}, "globex": {"m": ONE}})
    totals = ledger.take()
    assert (len(totals["acme"]), totals["acme"]["*"][0], totals["globex"]) == (MAX_MODELS + 1, 5, {"m": ONE})
    assert ledger.report() == []


@pytest.mark.slow
def test_a_full_ledger_loses_names_but_no_tokens() -> None:
    ledger = UsageLedger()
    ledger.merge({f"t{n}": {"m": ONE} for n in range(MAX_ROWS + 5)})
    totals = ledger.take()
    assert (len(totals), totals["*"]) == (MAX_ROWS + 1, {"*": [5, 10, 15, 0, 0, 0, 0]})


def test_paid_tokens_are_those_of_the_paid_requests_alone() -> None:
    ledger, usage = UsageLedger(), UsageReader()
    usage.tokens, usage.estimated = (100, 20), (1, 2)
    for is_paid in (False, True, True):
        ledger.add("acme", "m", usage, is_paid=is_paid)
    (row,) = ledger.report()
    assert (row["input_tokens"], row["output_tokens"], row["paid_tokens"]) == (303, 66, 246)


@pytest.mark.parametrize("estimated", [(7, 0), (0, 7)])
def test_an_estimate_of_one_side_counts(estimated):
    ledger, usage = UsageLedger(), UsageReader()
    usage.estimated = estimated
    ledger.add("acme", "m", usage)
    (row,) = ledger.report()
    assert (row["input_tokens"], row["output_tokens"], row["paid_tokens"]) == (*estimated, 0)
