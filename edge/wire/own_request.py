"""Send a request that the gateway makes for itself, over the same kind of connection as a client's."""

import asyncio
from collections.abc import Callable
from typing import Final

from edge.wire.connector import Connector
from edge.wire.encoder import request_head
from edge.wire.faults import Cause
from edge.wire.messages import Request
from edge.wire.pool import Cluster, Endpoint
from edge.wire.upstream import UpstreamConnection, UpstreamRequest

_KEPT_BYTES: Final = 4096

type OnOutcome = Callable[[int | Cause, bytes], None]
"""The callback for the result of a request that the gateway sends itself, such as a probe.

It gets the HTTP status and the first 4 KiB of the body, or the Cause of the failure and an empty body.
"""


class OwnRequest(UpstreamRequest):
    """A request that the gateway sends itself, without retries. It calls *on_outcome* once unless cancelled.

    is_sent: true once the request has been written to a connection, so the server may have worked on it.
    """

    def __init__(
        self, connector: Connector, cluster: Cluster, request: Request, on_outcome: OnOutcome
    ) -> None:
        self.is_sent = False
        self._connector = connector
        self._cluster = cluster
        self._request = request
        self._on_outcome = on_outcome
        self._endpoint: Endpoint | None = None
        self._upstream: UpstreamConnection | None = None
        self._dial: asyncio.Task[None] | None = None

    def start(self) -> None:
        choice = self._cluster.take()
        if isinstance(choice, Cause):
            self._finish(choice)
        elif isinstance(choice, UpstreamConnection):
            self._endpoint = choice.endpoint
            self.on_connected(choice)
        elif isinstance(choice, Endpoint):
            self._endpoint = choice
            self._dial = self._connector.dial(self._cluster, choice, self)

    def cancel(self) -> None:
        if self._dial is not None:
            self._dial.cancel()
        if self._upstream is not None:
            self._upstream.close()
        if self._endpoint is not None:
            self._cluster.drop(self._endpoint)
        self._dial = None
        self._upstream = None
        self._endpoint = None

    def on_dialed(self, seconds: float) -> None:
        """Do nothing, since the connect time is already in the cluster's metrics."""

    def on_connected(self, upstream: UpstreamConnection) -> None:
        request = self._request
        self._dial = None
        self._upstream = upstream
        self.is_sent = True
        upstream.send(self, request.method, request_head(request, self._cluster.host_line), request.body)
        upstream.expire_in(self._cluster.timeouts.first_byte_s)

    def on_connect_failed(self, cause: Cause) -> None:
        self._dial = None
        self._finish(cause)

    def on_internal_error(self) -> None:
        self.cancel()

    def on_data(self) -> None:
        if self._upstream is None:
            return
        reader = self._upstream.reader
        body = reader.collect()
        if reader.faulty:
            self._finish(Cause.PROTOCOL)
        elif reader.reply is not None and (reader.complete or len(body) >= _KEPT_BYTES):
            self._finish(reader.reply.status, body[:_KEPT_BYTES])

    def on_lost(self, cause: Cause) -> None:
        self._finish(cause)

    def on_certificate_rejected(self) -> None:
        self._finish(Cause.TLS)

    def on_timeout(self) -> None:
        self._finish(Cause.FIRST_BYTE_TIMEOUT)

    def _finish(self, outcome: int | Cause, body: bytes = b"") -> None:
        self.cancel()
        self._on_outcome(outcome, body)


class Outbound:
    """Holds the Connector through which the gateway sends its own upstream requests, such as probes.

    `connector` is None while the server is not running.
    """

    def __init__(self) -> None:
        self.connector: Connector | None = None
