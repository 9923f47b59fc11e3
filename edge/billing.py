"""The part of a request's state that decides what it is billed: spending stops, and late usage reports.

An API may bill an answer that no client waits for. Such a request stays open until its usage is reported.
"""

from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

from edge.money import spending_refusal
from edge.request_state import RequestState
from edge.routing.overlay_store import OverlayStore
from edge.wire.faults import LocalFault
from edge.wire.handler import Peer
from edge.wire.messages import Reply, Request

SENT_MODEL: Final = b"x-ai-provider-model"
"""The response header in which a provider gateway names the model that it sent, with percent-encoding."""


class BilledRequest(RequestState):
    """A request's state with the rules for its bill. `edge.exchange` adds the running of filters."""

    __slots__ = (
        "has_timed_out",
        "is_abandoned",
        "is_relayed",
        "is_written_off",
        "met_silence",
        "overlays",
        "sent_model",
        "spending_stop",
    )

    def __init__(self, request: Request, peer: Peer, clock: Callable[[], float]) -> None:
        super().__init__(request, peer, clock)
        self.spending_stop: LocalFault | None = None  # usage: the refusal of a paid API that was skipped
        self.sent_model = ""  # upstream_rewrite, or a provider gateway's reply: the model's name at the API
        self.is_written_off = False  # it is abandoned, and holds no slots or reservations any longer
        self.is_abandoned = False  # the client has left, and the request stays open for its usage report
        self.has_timed_out = False  # the client has got a 504, and the request stays open likewise
        self.is_relayed = False  # provider_route: the client is an edge, which has its own timeouts
        self.met_silence = False  # it is abandoned at a server that answered no check, and may not be working
        self.overlays: OverlayStore | None = None  # grid_route: see `is_unlisted`

    def note_spending_stop(self, refusal: LocalFault) -> LocalFault:
        """Remember why a paid API was skipped, and return the refusal with the shortest Retry-After."""
        earlier = self.spending_stop
        if earlier is not None and (earlier.retry_after_s or 0) < (refusal.retry_after_s or 0):
            refusal = earlier
        self.spending_stop = refusal
        return refusal

    def says_capped(self, reply: Reply) -> bool:
        """Return whether a provider gateway has refused at a cap, and keep its error for the client."""
        value = reply.get(spending_refusal.HEADER)
        refusal = None if value is None else spending_refusal.read_refusal(value)
        if refusal is not None:
            self.note_spending_stop(refusal)
        return refusal is not None

    def note_sent_model(self, reply: Reply) -> None:
        """Take the model's name at the API from *reply*, if that comes from a provider gateway."""
        if self.trusts_unsent and self.usage is not None:
            name = reply.get(SENT_MODEL)
            if name is not None:
                self.sent_model = unquote(name.decode("latin-1"))[:256]

    def stay_for_report(self, is_unanswered: bool) -> bool:
        """Decide whether a request whose client has left stays open for its usage report.

        While a check of the server *is_unanswered*, a stream that would be booked by the clock stays open:
        only a report can tell whether the server was busy or frozen.
        """
        if not self.is_forwarded:
            return False
        usage = self.usage
        if usage is not None and self.reply_at is not None and not self.is_external:
            self.met_silence = (is_unanswered or self.is_unlisted()) and usage.may_hide_work()
        return self.outlives_client or self.met_silence or (usage is not None and usage.is_report_next())

    def outlive_timeout(self) -> bool:
        usage = self.usage
        if usage is None or usage.streams or not self.outlives_client:
            return False
        return self._is_at_paid_api() or self.upstream_key is not None

    def may_write_off(self) -> bool:
        """Return whether a silent server ends this request's claims. A paid API may still bill it."""
        return self.is_abandoned and not self.is_written_off and not self._is_at_paid_api()

    def is_unlisted(self) -> bool:
        """Return whether Grid, which checks a site's servers, has stopped reporting this one as up."""
        overlays = self.overlays
        return overlays is not None and self.listed_at > 0 and self.candidate not in overlays.listed_at

    def _is_at_paid_api(self) -> bool:
        """Return whether the upstream is external, a known vendor, or has TLS, a key and a price above 0."""
        usage, upstream = self.usage, self.upstream
        if self.is_external or usage is None or not usage.is_priced_upstream:
            return self.is_external
        has_tls_and_key = upstream is not None and upstream.tls is not None and self.upstream_key is not None
        return usage.is_known_vendor or (has_tls_and_key and not usage.is_free_upstream)
