"""Send one health probe. A probe to a paid server must fit under the spending caps, and is billed."""

from edge.chain import WAIT, Exchange, Response
from edge.filters.grid_route.probe_request import lacks_limit
from edge.wire.connector import Connector
from edge.wire.faults import Cause, End, RemoteFault
from edge.wire.own_request import OnOutcome, OwnRequest
from edge.wire.pool import Cluster


class ProbeAttempt:
    """One health probe request to a server. Unless cancelled, it calls *on_outcome* exactly once.

    The outcome is the HTTP status or the cause of the failure. It is `Cause.SPENDING_CAP` if a paid probe may
    not be sent, and `Cause.NO_ENDPOINT` if a filter refuses a free one.
    """

    def __init__(self, connector: Connector, exchange: Exchange, on_outcome: OnOutcome) -> None:
        self._connector = connector
        self._exchange = exchange
        self._path = exchange.request.path
        self._on_outcome = on_outcome
        self._request: OwnRequest | None = None

    @property
    def awaits_reservation(self) -> bool:
        """Whether the probe is still waiting for its spending reservation, and so has not been sent."""
        return self._exchange.is_waiting()

    def start(self) -> None:
        self._proceed(self._exchange.on_head() or self._exchange.on_body())

    def cancel(self) -> None:
        self._exchange.withdraw()
        if self._request is not None:
            self._request.cancel()
        self._book(End.CLIENT_GONE)

    def _proceed(self, outcome: Response | Cluster) -> None:
        """Send the probe, unless the filters make it wait or have refused it."""
        exchange = self._exchange
        if outcome is WAIT:
            exchange.on_wait(self._proceed)
        elif isinstance(outcome, Response) or lacks_limit(exchange, self._path):
            self._finish(Cause.NO_ENDPOINT if exchange.usage is None else Cause.SPENDING_CAP, b"")
        else:
            self._request = OwnRequest(self._connector, outcome, exchange.request, self._finish)
            self._request.start()

    def _finish(self, outcome: int | Cause, body: bytes) -> None:
        exchange = self._exchange
        if isinstance(outcome, Cause):
            exchange.fault = RemoteFault(outcome, unsent=self._request is None or not self._request.is_sent)
        else:
            exchange.status = outcome
            exchange.reply_at = exchange.clock()
            exchange.observer = exchange.usage if outcome < 300 else None
        self._book(End.COMPLETE, b"" if exchange.observer is None else body)
        self._on_outcome(outcome, body)

    def _book(self, end: End, answer: bytes = b"") -> None:
        """Run the filters' `on_end` hooks for the probe request, unless it has already ended.

        For a paid probe, the `usage` filter then replaces the reserved amount of money with the actual cost.
        """
        exchange = self._exchange
        if exchange.end is None:
            exchange.is_forwarded = self._request is not None and self._request.is_sent
            exchange.on_end(end, len(answer), answer)
