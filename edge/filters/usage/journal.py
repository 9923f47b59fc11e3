"""Buffer usage records and spending reservations in memory until the next save to the usage file."""

from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, NamedTuple

from edge.chain import Exchange
from edge.filters.usage.recent_prompts import RecentPrompts
from edge.filters.usage.usage_requests import UsageRequests
from edge.money.caps import TRY_AGAIN, Admission, Claim, Reservation, Spend, reached_caps
from edge.money.periods import day_of
from edge.money.prices.pricebook import Terms
from edge.money.prices.tariffs import ANY_EXTERNAL, Payee, Scope, Tariff
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries
from edge.money.storage.usage_file import Amounts, UsageKey
from edge.money.transaction import Batch, CommitResult

_MAX_UNSAVED_ROWS: Final = 100_000
_OTHER: Final = "*"
_STORE_WAIT_S: Final = 5.0  # enough for a restart of the store


class _Waiter(NamedTuple):
    claim: Claim
    deadline: float
    go_on: Callable[[Admission], None]


@dataclass(slots=True)
class _Running:
    """A paid request that was admitted, and may be running at its upstream.

    charged: the estimated cost that is booked for the request on `day`; None if nothing is booked yet.
    estimate: returns the request's estimated cost so far.
    """

    claim: Claim
    day: str
    charged: Charge | None
    estimate: Callable[[], Charge] | None = None


class Journal:
    """One process's unsaved usage and waiting paid requests, kept across reloads. It does no I/O.

    tariffs: the tariffs of the current configuration.
    statement: the result of the last save to the usage file, with the spend under each cap.
    known_spend: the latest spend that any of today's saves has read. A save reads only some tenants'.
    capped: the upstreams for which "spending cap reached" has been logged, so that it is not repeated.
    cost_reporters: the upstreams that have reported a cost above 0.
    recent_prompts: checksums of the prompts that the upstreams probably have in their prompt caches.
    usage_requests: which upstreams refuse to report usage.
    hops_billing_whole: the clusters and models whose provider gateway has said that they bill whole streams.
    names_at_hops: by cluster and model, the name that a provider gateway last said that it sent.
    paces: by cluster and model, the tokens a second of the latest whole answers.
    save_soon: asks for a save to the usage file; None until the gateway runs.
    """

    def __init__(self, file: Path | None) -> None:
        self.file = file
        self.tariffs: list[Tariff] = []
        self.statement = CommitResult()
        self.known_spend: dict[Scope, Spend] = {}
        self.capped: set[Scope] = set()
        self.cost_reporters: set[Payee] = set()
        self.recent_prompts = RecentPrompts()
        self.usage_requests = UsageRequests()
        self.hops_billing_whole: set[tuple[str, str]] = set()
        self.names_at_hops: dict[tuple[str, str], str] = {}
        self.paces: dict[tuple[str, str], deque[float]] = defaultdict(lambda: deque(maxlen=9))
        self.save_soon: Callable[[], None] | None = None
        self._begun: dict[Exchange, Terms] = {}
        self._waiting: dict[Exchange, _Waiter] = {}
        self._running: dict[Exchange, _Running] = {}
        self._store_deadlines: dict[Exchange, float] = {}
        self._unsaved_paces: set[tuple[str, str]] = set()
        self._saved_names: tuple[str, set[tuple[Payee, str]]] = ("", set())
        self._entries = Entries()
        self._followed: set[str] = set()
        self._to_refresh: set[str] = set()
        self._next_readers: list[tuple[str, Callable[[CommitResult | None], None]]] = []
        self._readers: list[tuple[str, Callable[[CommitResult | None], None]]] = []

    @property
    def has_waiting(self) -> bool:
        return bool(self._waiting)

    @property
    def needs_file(self) -> bool:
        return bool(
            self._entries.rows or self.tariffs or self._waiting or self._running or self._next_readers
        )

    @property
    def unsaved(self) -> Mapping[UsageKey, Amounts]:
        """What the usage file lacks."""
        return self._entries.rows

    def is_capped(self, claim: Claim) -> bool:
        """Return whether a spending cap of the claim's upstream or account was used up at the last save.

        This is always False if the tenant has a budget, because that save's result may lack the tenant's
        spend.
        """
        tariff = claim.tariff
        if self.statement.today != claim.usage_key.day or tariff.budgets.of(claim.usage_key.tenant).has_cap:
            return False
        return bool(reached_caps(tariff.shared_caps(), self.statement.spend))

    def begin(self, exchange: Exchange, terms: Terms) -> None:
        self._begun[exchange] = terms

    def wait(
        self, exchange: Exchange, claim: Claim, wait_s: float, go_on: Callable[[Admission], None]
    ) -> None:
        """Queue a request's *claim* to reserve money, and call *go_on* with the verdict after the next save.

        If running requests have reserved the rest of a cap or budget, the claim is tried again at later saves
        instead, until *wait_s* seconds have passed or its tariff has changed. It waits less for a store.
        """
        self._waiting[exchange] = _Waiter(claim, exchange.clock() + wait_s, go_on)
        self._ask_to_save()

    def run(self, exchange: Exchange, claim: Claim, estimate: Callable[[], Charge]) -> None:
        """Track a running paid request, so that each save to the usage file records its cost so far.

        *estimate* returns that cost. The tracking ends with `release`.
        """
        running = self._running.setdefault(exchange, _Running(claim, claim.usage_key.day, None))
        running.estimate = estimate

    def write_off(self, exchange: Exchange) -> None:
        """Drop a running request's reservation, unless its upstream is said to finish and bill its work."""
        running = self._running.get(exchange)
        if running is not None and not running.claim.tariff.spending.read_after_hang_up:
            running.claim = replace(running.claim, reserved_usd=0.0)

    def refresh_spend(self, tenant: str) -> None:
        """Read the spend of *tenant* into `known_spend` at the next save, and after each of its charges."""
        self._followed.add(tenant)
        self._to_refresh.add(tenant)

    def release(self, exchange: Exchange) -> Terms | None:
        """Drop a request's reservation, refund its provisional charge, and return the terms from `begin`."""
        self._waiting.pop(exchange, None)
        running = self._running.pop(exchange, None)
        if running is not None and running.charged is not None:
            self._refund(running.claim, running.day, running.charged)
        return self._begun.pop(exchange, None)

    def end(self, exchange: Exchange) -> Terms | None:
        """Release a request's last attempt, and forget the request."""
        self._store_deadlines.pop(exchange, None)
        return self.release(exchange)

    def note_pace(self, upstream: tuple[str, str]) -> None:
        """Write the `paces` of *upstream* to the usage file at the next save."""
        self._unsaved_paces.add(upstream)

    def add(
        self,
        usage_key: UsageKey,
        amounts: Amounts,
        tariff: Tariff | None,
        charges: dict[Basis, Charge],
        billed_as: str,
    ) -> None:
        """Queue an ended request's token *amounts* and its *charges* in USD for the usage file."""
        if self.file is None:
            return
        rows = self._entries.rows
        if usage_key not in rows and len(rows) >= _MAX_UNSAVED_ROWS:
            usage_key = usage_key._replace(
                tenant=_OTHER, key="", model=usage_key.model if charges else _OTHER
            )
        self._entries.count(usage_key, amounts)
        if charges and usage_key.tenant in self._followed:
            self._to_refresh.add(usage_key.tenant)
        account = "" if tariff is None else tariff.account
        for basis, charge in charges.items():
            self._entries.charge(ChargeKey(usage_key, billed_as, account, basis), charge)
            if tariff is not None and basis is Basis.COST and charge.usd > 0:
                self.cost_reporters.add(tariff.payee)

    def read_spend(self, tenant: str, tell: Callable[[CommitResult | None], None]) -> None:
        """Ask for the spend of *tenant*, and call *tell* with the result of the next save to the usage file.

        *tell* gets None if the file is unusable.
        """
        self._next_readers.append((tenant, tell))
        self._ask_to_save()

    def take_batch(self, wall: float) -> Batch:
        """Remove and return the unsaved usage, with the current reservations, to write to the usage file.

        The caller must then call `on_saved` or `on_unsaved`.
        """
        reservations: list[Reservation] = []
        for running in self._running.values():
            charge = self._update_charge(running)
            reservations += running.claim.running(running.day, charge.usd)
        self._readers, self._next_readers = self._next_readers, []
        entries, self._entries = self._entries, Entries()
        tenants, self._to_refresh = self._to_refresh, set()
        paced, self._unsaved_paces = self._unsaved_paces, set()
        return Batch(
            day_of(wall),
            entries,
            reservations,
            [waiter.claim for waiter in self._waiting.values()],
            {tariff.payee: tariff.account for tariff in self.tariffs},
            frozenset(tenants).union(tenant for tenant, _ in self._readers),
            {upstream: tuple(self.paces[upstream]) for upstream in paced},
            self._take_sent_names(day_of(wall)),
        )

    def _take_sent_names(self, today: str) -> frozenset[tuple[Payee, str]]:
        """Return the priced upstreams with the names of their models, unless these were saved *today*."""
        if self._saved_names[0] != today:
            self._saved_names = (today, set())
        names = set()
        for tariff in self.tariffs:
            name = tariff.usual_name or self.names_at_hops.get((tariff.cluster, tariff.payee.model))
            if (
                name
                and tariff.prices.is_known
                and tariff.cluster != ANY_EXTERNAL
                and not tariff.is_for_other_name
            ):
                names.add((tariff.payee, name))
        new = frozenset(names - self._saved_names[1])
        self._saved_names[1].update(new)
        return new

    def on_saved(self, statement: CommitResult) -> None:
        if statement.today != self.statement.today:
            self.known_spend.clear()
        self.known_spend |= statement.spend
        self.statement = statement
        self.cost_reporters |= statement.cost_reporters
        self._announce(statement.verdicts)
        self._tell_readers(statement)

    def on_unsaved(self, batch: Batch) -> None:
        """Handle a failed write to the usage file: keep the batch's entries, and refuse its waiting requests.

        Those paid requests cannot be sent, because a restart would forget their cost.
        """
        self._entries.add(batch.entries)
        self._unsaved_paces.update(batch.paces)
        self._saved_names[1].difference_update(batch.sent_names)
        self._announce(dict.fromkeys(batch.claims, Admission.UNSAVED))
        self._tell_readers(None)

    def _update_charge(self, running: _Running) -> Charge:
        claim, before = running.claim, running.charged
        charge = claim.first_charge if running.estimate is None else running.estimate()
        if charge != before:
            if before is not None:
                claim.charge_ahead(self._entries, running.day, before, -1)
            claim.charge_ahead(self._entries, running.day, charge)
            running.charged = charge
        return charge

    def _tell_readers(self, statement: CommitResult | None) -> None:
        readers, self._readers = self._readers, []
        for _, tell in readers:
            tell(statement)

    def _announce(self, verdicts: dict[Claim, Admission]) -> None:
        exchanges = {waiter.claim: exchange for exchange, waiter in self._waiting.items()}
        for claim, verdict in verdicts.items():
            exchange = exchanges.get(claim)
            if exchange is None or exchange not in self._waiting:  # its client left during the transaction
                if verdict is Admission.ADMITTED:
                    self._refund(claim, self.statement.today, claim.first_charge)
                continue
            waiter = self._waiting[exchange]
            may_wait = verdict in TRY_AGAIN and exchange.clock() < waiter.deadline
            if may_wait and verdict is Admission.STORE_DOWN:
                may_wait = self._waits_for_store(exchange)
            if may_wait and claim.tariff in self.tariffs:
                continue
            if verdict is Admission.ADMITTED:
                self._running[exchange] = _Running(claim, self.statement.today, claim.first_charge)
            del self._waiting[exchange]
            waiter.go_on(verdict)

    def _waits_for_store(self, exchange: Exchange) -> bool:
        """Return whether a request waits on for a store that is down. All its attempts share one wait."""
        if exchange.can_avoid_store is not None and exchange.can_avoid_store():
            return False
        now = exchange.clock()
        return now < self._store_deadlines.setdefault(exchange, now + _STORE_WAIT_S)

    def _refund(self, claim: Claim, day: str, charge: Charge) -> None:
        claim.charge_ahead(self._entries, day, charge, -1)
        self._ask_to_save()

    def _ask_to_save(self) -> None:
        if self.save_soon is not None:
            self.save_soon()
