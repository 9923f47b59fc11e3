"""The bounds of usage by tenant and model."""

from __future__ import annotations

import pytest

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
