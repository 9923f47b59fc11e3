"""What a transaction credits to its writer agrees with the whole books."""

import random
from contextlib import closing

import pytest

from edge.money.liveness_lock import LivenessLock
from edge.money.prices.tariffs import Payee
from edge.money.shares import Sharing
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries
from edge.money.storage.usage_file import UsageKey
from edge.money.transaction import Batch, commit

TODAY = "2027-01-02"


def random_entries(seed):
    chance = random.Random(seed)
    entries = Entries()
    for _ in range(40):
        day = chance.choice(["2026-12-31", "2027-01-01", TODAY])
        row = UsageKey(
            day, chance.choice(["", "acme"]), chance.choice("kl"), chance.choice("mn"), is_paid=True
        )
        billed_as, account = chance.choice([("x", "a"), ("y", "a"), ("z", ""), ("-", "")])
        key = ChargeKey(row, billed_as, account, chance.choice(list(Basis)))
        entries.charge(key, Charge(usd=chance.random(), unpriced_requests=chance.randrange(2)))
    return entries


@pytest.mark.parametrize("seed", range(3))
def test_crediting_each_booking_gives_the_same_shares_as_checking_the_books(tmp_path, seed):
    refunds = Entries()
    for key, charge in random_entries(seed).charges.items():
        refunds.charge(key, charge, -1)

    def shares(file, checks_all):
        sent = {}
        with closing(LivenessLock(file)) as lock:
            for version, entries in enumerate([random_entries(seed), random_entries(seed + 1), refunds]):
                sharing = Sharing(
                    "p", "me", version, [], {}, checks_all, sends_all=False, refuses=False, credited=sent
                )
                result = commit(file, lock, Batch(TODAY, entries, [], [], {}), sharing)
                sent |= {each.item: each.amount for each in result.shares if each.writer == "me"}
        return sent

    checked = shares(tmp_path / "checked.db", checks_all=True)
    assert {item.kind for item in checked} == {"upstream", "account", "tenant"}
    assert shares(tmp_path / "booked.db", checks_all=False) == pytest.approx(checked)


def test_an_upstream_that_changes_its_account_is_shared_as_its_own_gateway_counts_it(tmp_path):
    file = tmp_path / "usage.db"
    row = UsageKey(TODAY, "acme", "k", "m", is_paid=True)
    sent = {}
    with closing(LivenessLock(file)) as lock:
        for version, account in enumerate(["old", "old", "new", "new"]):
            entries = Entries()
            entries.charge(ChargeKey(row, "x", account, Basis.TOKENS), Charge(usd=1.0))
            sharing = Sharing("p", "me", version, [], {}, checks_upstreams=True, credited=sent)
            batch = Batch(TODAY, entries, [], [], {Payee("m", "x"): account}, frozenset(["acme"]))
            result = commit(file, lock, batch, sharing)
            sent |= {each.item: each.amount for each in result.shares if each.writer == "me"}
            counted = {scope: spend.month for scope, spend in result.spend.items()}
            assert {item.scope: usd for item, usd in sent.items()} == counted
