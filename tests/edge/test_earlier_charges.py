"""A day that gateways of 0.7.0 have booked is corrected once, and never for the wrong person."""

import secrets
import shutil
import time
from contextlib import closing
from dataclasses import replace

import pytest

from edge.money.bill import read_bill
from edge.money.corrections.correction import to_total
from edge.money.corrections.shared_correction import SharedDay
from edge.money.liveness_lock import LivenessLock
from edge.money.shares import Share, Sharing
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.usage_file import Amounts, UsageFileError, UsageKey, writing
from edge.money.transaction import Batch, commit, receive

DAY = "2027-01-15"
MONTH = DAY[:7]
NEXT_MONTH = "2027-02-01"


def a_dollar_a_token(charges):
    return {
        key: replace(each, usd=float(each.output_tokens), unpriced_requests=0)
        for key, each in charges.items()
    }


class Service:
    """Usage files, and a list in place of their store."""

    def __init__(self, folder):
        self.folder = folder
        self.store = []

    def start(self, name, day=DAY):
        self.store += self._run(name, day, Entries())

    def serve_as_released(self, name, usd_per_token, day=DAY, model="m", **tokens):
        """0.7.0 books and shares the same, but has no breakdowns."""
        entries = Entries()
        for person, count in tokens.items():
            row = UsageKey(day, person, "key", model, is_paid=True)
            entries.count(row, Amounts(requests=1, output_tokens=count))
            charge = Charge(output_tokens=count, unpriced_requests=1)
            if usd_per_token is not None:
                charge = Charge(output_tokens=count, usd=float(count * usd_per_token))
            entries.charge(ChargeKey(row, "vendor", "", Basis.TOKENS), charge)
        self.store += [each for each in self._run(name, day, entries) if isinstance(each, Share)]
        with writing(self.folder / name) as database:
            database.execute("DELETE FROM breakdowns")

    def _run(self, name, day, entries):
        file = self.folder / name
        sharing = Sharing("praxis", secrets.token_hex(8), 1, checks_all=True, sends_all=True)
        with closing(LivenessLock(file)) as lock:
            news = commit(file, lock, Batch(day, entries, [], [], {}), sharing, is_first=True).shares
        return news if day == DAY else []

    def copy(self, name, copy):
        shutil.copy(self.folder / name, self.folder / copy)

    def reprice(self, name, usd=None):
        """Return each person's bill afterwards."""
        rule = a_dollar_a_token if usd is None else to_total(float(usd))
        with writing(self.folder / name) as database:
            receive(database, Sharing("praxis", received=self.store), MONTH)
            day = SharedDay(database, "praxis", DAY)
        self.store += day.news
        self.result, shares = day.correct("m", rule, time.time(), is_total=usd is not None, is_running=False)
        self.store += shares
        with writing(self.folder / name) as database:
            receive(database, Sharing("praxis", received=shares), MONTH)
            bill = read_bill(database, "praxis", DAY, DAY, daily=False)
        return {person: round(amounts.usd, 6) for (_, person), amounts in bill.tenants.items()}


@pytest.fixture
def service(tmp_path):
    return Service(tmp_path)


@pytest.mark.parametrize("usd", [None, 10])
@pytest.mark.parametrize("booked_price", [2, None])
@pytest.mark.parametrize("has_copy", [False, True])
def test_one_correction_covers_all_upgraded_gateways(service, usd, booked_price, has_copy):
    for name in "ab":  # equal, but no copies
        service.serve_as_released(name, booked_price, alice=4, bob=1)
        service.serve_as_released(name, 1, model="n", bob=1)
    if has_copy:
        service.copy("a", "c")
    for name in "abc":
        service.start(name)
    for name in "cab":
        assert service.reprice(name, usd) == {"alice": 8, "bob": 4}


@pytest.mark.parametrize("copied_on", [DAY, NEXT_MONTH])
def test_a_copy_does_not_pass_for_a_gateway_that_is_gone(service, copied_on):
    service.serve_as_released("a", 2, alice=2)
    service.serve_as_released("gone", 1, alice=10)
    service.serve_as_released("a", 1, copied_on, model="n", alice=1)
    service.copy("a", "c")
    for name in "ac":
        service.start(name, copied_on)
        assert service.reprice(name) == {"alice": 13 if copied_on == DAY else 12}
        assert service.result.elsewhere_usd == 10


def test_copies_that_parted_on_the_day_agree_on_what_is_unknown(service):
    service.serve_as_released("a", 2, alice=4)
    service.copy("a", "c")
    service.serve_as_released("a", 2, alice=1)
    service.serve_as_released("c", 2, alice=3)
    for name in "ac":
        service.start(name)
    for name in "aca":
        assert service.reprice(name) == {"alice": 9}
        assert service.result.elsewhere_usd == 2
    assert service.reprice("a", 8) == {"alice": 8}


def test_a_total_outlasts_the_upgrade_of_another_gateway(service):
    service.serve_as_released("a", 2, alice=4)
    service.serve_as_released("b", 2, alice=2, bob=2)
    assert service.reprice("a", 8) == {"alice": 6, "bob": 2}
    service.start("b")
    assert service.reprice("b", 8) == {"alice": 6, "bob": 2}
    assert service.reprice("a", 4) == {"alice": 3, "bob": 1}


def test_nobody_pays_for_the_unpriced_requests_of_others(service):
    service.serve_as_released("a", None, alice=1)
    service.serve_as_released("b", None, bob=9)
    with pytest.raises(UsageFileError, match="unpriced"):
        service.reprice("a", 10)
    service.start("b")
    assert service.reprice("a", 10) == {"alice": 1, "bob": 9}


@pytest.mark.parametrize(("price", "other"), [(2, {"model": "n", "bob": 9}), (None, {"alice": 9})])
def test_unpriced_requests_that_cannot_shift_the_total_do_not_stop_it(service, price, other):
    service.serve_as_released("a", price, alice=1)
    service.serve_as_released("gone", None, **other)
    assert service.reprice("a", 10)["alice"] == 10


def test_a_charge_that_a_released_process_takes_back_later_is_not_corrected(service):
    service.serve_as_released("a", 2, alice=4, bob=1)
    service.start("a")
    entries = Entries()
    key = ChargeKey(UsageKey(DAY, "bob", "key", "m", is_paid=True), "vendor", "", Basis.TOKENS)
    entries.charge(key, Charge(output_tokens=1, usd=2.0), -1)
    with writing(service.folder / "a") as database:
        book(database, entries)
    assert service.reprice("a", 4) == {"alice": 4}
