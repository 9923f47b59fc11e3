"""The interfaces between the HTTP engine and the filter chain.

    Service.open ─► on_head ─► (read body) ─► on_body ─► (upstream) ─► on_reply ─► on_end

A Response from `on_head` or `on_body` skips ahead to `on_reply`. Every call is synchronous and does no I/O.
`on_end` is called exactly once per handler.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Protocol

from edge.wire.faults import End, LocalFault, RemoteFault
from edge.wire.load_balancing import KeyFrom
from edge.wire.messages import Reply, Request, Response
from edge.wire.pool import Cluster

WAIT: Final = Response(0)
"""The marker that a handler returns to pause a request whose outcome is not known yet.

`on_head`, `on_body` and `on_unsent` may return it. The engine then calls `Handler.on_wait`.
"""


@dataclass(frozen=True, slots=True)
class Peer:
    """The remote end of a client connection.

    address, port: empty and 0 for a Unix socket.
    secure: the connection uses TLS.
    certificate: the client's leaf in DER, verified against the listener's CA, if any.
    """

    address: str
    port: int = 0
    secure: bool = False
    certificate: bytes | None = None


class BodyRewriter(Protocol):
    """Changes an upstream response body on its way to the client."""

    def begin(self, reply: Reply) -> bool:
        """Return whether this response is to be rewritten."""

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        """Rewrite the next piece of the response body, and return the bytes to send to the client now.

        *last* marks the final piece. Returns None if too much of the body would have to be buffered.
        """


class BodyObserver:
    """Reads an upstream response body without changing it, before any rewriter does.

    It is a base class, not a Protocol, so that mypyc calls it directly.
    """

    def observe(self, data: bytes, is_framed: bool) -> None:
        """Read the next piece of the response body.

        With *is_framed*, the piece consists of whole HTTP chunks, including their size lines, that
        `scan_chunks` accepted.
        """
        raise NotImplementedError


class Handler:
    """The callbacks by which the HTTP engine has one request admitted, routed and recorded.

    This is a base class, not a Protocol, so that mypyc calls the methods directly.

    body_limit: the most request body bytes; more get 413. After `on_head` the engine lowers it to the
        listener's limit.
    connect_s: the total seconds spent opening upstream connections, which the engine adds up.
    is_forwarded: set by the engine while a backend may have received the request.
    excerpt: a part of the response body, set by the engine: the start of a response that `holds` delayed, and
        before `on_end` the end of an upstream error response.
    upstream_key: the credential that the upstream was sent, which the engine masks in error responses.
    """

    __slots__ = ("body_limit", "connect_s", "excerpt", "is_forwarded", "observer", "rewriter", "upstream_key")

    body_limit: int
    connect_s: float
    excerpt: bytes
    is_forwarded: bool
    observer: BodyObserver | None
    rewriter: BodyRewriter | None
    upstream_key: bytes | None

    def on_head(self) -> Response | None:
        """Inspect the request's headers before its body is read, and return None to continue.

        Return a Response to answer the request at once, or WAIT to pause it.
        """
        raise NotImplementedError

    def on_body(self) -> Response | Cluster:
        """Route the request once its body is complete: return an upstream cluster, a response or WAIT."""
        raise NotImplementedError

    def on_wait(self, proceed: Callable[[Response | Cluster], None]) -> None:
        """Store the callback that resumes a request after this handler has returned WAIT.

        The handler calls *proceed* with the outcome, but never after `on_end`. After a WAIT from `on_head`,
        the callback ignores its argument and calls `on_head` again.
        """
        raise NotImplementedError

    def balance_key(self, key_from: KeyFrom) -> bytes:
        """Return the request's key for consistent hashing."""
        raise NotImplementedError

    def on_unsent(self, fault: RemoteFault) -> Response | Cluster:
        """Return another cluster to try, a response or WAIT, after an attempt that no backend worked on.

        The request was either never sent, or refused in a way that proves that it was not processed.
        """
        raise NotImplementedError

    def withheld_header(self) -> bytes:
        """Return the name of a header that this attempt must not send upstream; empty if there is none.

        Filters and balancers may still read that header.
        """
        return b""

    def body_owner(self) -> str | None:
        """Return the tenant whose share of the body memory this request uses, or None.

        This is known once `on_head` has run.
        """
        return None

    def cluster_limit(self) -> int:
        """Return how many clusters the route allows this request to try; 0 if it states no limit."""
        return 0

    def failover_limit_s(self) -> float:
        """Return the seconds within which the route lets this request start another upstream attempt.

        The engine uses this or the cluster's `attempts_s`, whichever is longer. It is 0 if the route sets no
        limit.
        """
        return 0.0

    def on_failed(self, fault: RemoteFault) -> Response:
        """Return the error response for an upstream failure that will not be retried.

        If an event stream has already begun, the engine sends the response's body as an SSE error event.
        """
        raise NotImplementedError

    def says_unsent(self, reply: Reply) -> bool:
        """Return whether *reply* is a trusted provider gateway's report that no backend got the request."""
        raise NotImplementedError

    def says_capped(self, reply: Reply) -> bool:  # noqa: ARG002
        """Return whether a reply that `says_unsent` is a refusal at a spending cap."""
        return False

    def holds(self, reply: Reply) -> bool:
        """Return whether to delay the response head until the start of the body can be inspected too."""
        raise NotImplementedError

    def takes_back(self, reply: Reply) -> bool:
        """Return whether to discard a delayed upstream response, and try the request elsewhere.

        That is so for a refusal which proves that the server did no work.
        """
        raise NotImplementedError

    def is_waiting(self) -> bool:
        """Return whether the request is paused in a filter, such as a queue, after a result of WAIT."""
        raise NotImplementedError

    def withdraw(self) -> None:
        """Stop the request's wait in a filter, such as a queue, because the engine answers it itself.

        The callback that `on_wait` stored must not be called afterwards.
        """
        raise NotImplementedError

    def outlive_client(self, is_unanswered: bool = False) -> bool:  # noqa: ARG002
        """Return whether the upstream's response is to be read to its end, although the client has left."""
        return False

    def outlive_timeout(self) -> bool:
        """Return whether to wait on for a response that has not begun in time, because it will be billed."""
        return False

    def answer_timeout(self, fault: RemoteFault) -> Response | None:  # noqa: ARG002
        """Return the client's error for such a timeout, or None if nobody is to get one yet."""
        return None

    def write_off(self) -> bool:
        """Release what the request holds if its client has left, and return whether that is so."""
        return False

    def has_alternative(self) -> bool:
        """Return whether another server could take this request if the client sent it again."""
        return False

    def says_frozen(self, reply: Reply) -> bool:  # noqa: ARG002
        """Return whether *reply* is a trusted provider gateway's report that its backend is frozen."""
        return False

    def early_fields(self) -> list[tuple[bytes, bytes]]:
        """Return extra headers for a 200 event stream head that is sent before the upstream responds."""
        raise NotImplementedError

    def on_reply(self, reply: Reply) -> None:
        """Inspect or modify the response head, local or upstream, before it is written."""
        raise NotImplementedError

    def refuse(self, fault: LocalFault) -> Response:
        """Build the error response for a request that the engine itself rejects.

        The request may be too large, too slow or malformed, or the gateway may be out of body memory or
        stopping.
        """
        raise NotImplementedError

    def on_first_event(self) -> None:
        """Note that the first server-sent event is about to be written."""
        raise NotImplementedError

    def on_end(self, end: End, sent_bytes: int) -> None:
        """Finish the request. sent_bytes: body bytes written to the client, excluding chunk framing."""
        raise NotImplementedError


class Service(Protocol):
    """A listener's factory of request handlers. It can be replaced between requests."""

    def open(self, request: Request, peer: Peer) -> Handler:
        """Create the handler for a valid request head."""

    def refuse(self, fault: LocalFault, peer: Peer) -> Response:
        """Return the response to input that gets no handler.

        That is an invalid request head, a head that timed out, or a request on a connection over the
        listener's limit.
        """
