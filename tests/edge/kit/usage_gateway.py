"""The `usage` filter with its books in memory, and transactions that the test starts."""

from edge.filters.usage.filter import Usage
from edge.money.liveness_lock import LivenessLock
from edge.money.storage.usage_file import totals_in
from edge.money.transaction import commit
from tests.edge.kit.calls import CHAT, Call, chain_of
from tests.edge.kit.filter_bench import FilterHarness
from tests.edge.kit.metering import WALL

PRICES = {"input_price": 1000, "output_price": 20_000}
"""CHAT's prompt costs 0.10 USD, and its longest answer 1 USD."""
FREE = {"input_price": 0, "output_price": 0}


class Gateway:
    """The `usage` filter at 00:00 on 1 January 2027, with the model `chat` at the cluster `east`."""

    def __init__(self, file, connection):
        self.harness = FilterHarness()
        self.clock = self.harness.clock
        self.clock.at += WALL - self.clock.wall()
        self.chain = chain_of()
        self._file = file
        self._connection = connection
        self._lock = LivenessLock(file)

    def load(self, spending=PRICES, upstream=None, before=(), **options):
        """Load or reload a configuration. *before* has the filters that come first."""
        entry = {"cluster": "east", "model": "chat", "spending": spending, **(upstream or {})}
        self.usage = self.harness.build(Usage, **{"file": str(self._file), "upstreams": [entry], **options})
        self.journal = self.usage.journal
        self.journal.tariffs = self.usage.book.all_tariffs()
        self.switch_to(chain_of(*before, self.usage))

    def switch_to(self, chain):
        self.chain.is_retired = True
        self.chain.successor = chain
        self.chain = chain

    def begin(self, asked=CHAT, **request):
        return Call(self.chain, self.clock, asked, **request)

    def ask(self, asked=CHAT, **request):
        """Begin a request, and run the transaction that it waits for."""
        call = self.begin(asked, **request)
        if call.exchange.is_waiting():
            self.save()
        return call

    def save(self, sharing=None, meanwhile=lambda: None):
        if self.journal.needs_file:
            batch = self.journal.take_batch(self.clock.wall())
            statement = commit(self._file, self._lock, batch, sharing, connection=self._connection)
            meanwhile()
            self.journal.on_saved(statement)

    def fail_to_save(self):
        self.journal.on_unsaved(self.journal.take_batch(self.clock.wall()))

    def books(self):
        self.save()
        return totals_in(self._connection.database, "", "", daily=True)

    def usd(self):
        return round(sum(row.usd for row in self.books().values()), 6)

    def close(self):
        self._lock.close()
