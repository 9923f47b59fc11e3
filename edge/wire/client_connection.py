"""Base classes with the parts of a listener and of a client connection that a request uses.

They are not Protocols, so that mypyc compiles their use to direct C access.
"""

from collections.abc import Callable

from edge.wire.connector import Connector
from edge.wire.dispatcher import Dispatcher
from edge.wire.handler import Peer, Service
from edge.wire.limits import Limits
from edge.wire.request_parser import IncomingRequest
from edge.wire.timer_wheel import Timer


class ListenerContext:
    """State shared by a listener's connections.

    service: creates request handlers. If it is replaced, requests in flight keep their handler.
    draining: true once the listener shuts down, so the next response on each connection is its last.
    absent_clients: a stand-in for each client that left while its response is still read to the end.
    """

    def __init__(
        self, dispatcher: Dispatcher, connector: Connector, service: Service, limits: Limits
    ) -> None:
        self.dispatcher = dispatcher
        self.connector = connector
        self.service = service
        self.limits = limits
        self.draining = False
        self.absent_clients: set[AbsentClient] = set()

    def remove_absent_client(self, client: AbsentClient) -> None:
        self.absent_clients.discard(client)


class ClientConnection(Timer):
    """The connection that a response is written to. `paused` is set while the client reads too slowly."""

    __slots__ = ("listener", "paused", "peer")

    def __init__(self, listener: ListenerContext) -> None:
        Timer.__init__(self)
        self.listener = listener
        self.paused = False
        self.peer = Peer("")

    def write(self, data: bytes) -> None:
        raise NotImplementedError

    def can_keep_alive(self, request: IncomingRequest) -> bool:
        raise NotImplementedError

    def hold_request(self) -> None:
        raise NotImplementedError

    def release_request(self) -> None:
        raise NotImplementedError

    def on_request_done(self, *, keep: bool, reset: bool) -> None:
        raise NotImplementedError

    def abort(self) -> None:
        raise NotImplementedError


class AbsentClient(ClientConnection):
    """A stand-in for the connection of a client that has left, which discards the rest of the response.

    It lets the gateway read the upstream's response to its end. *cancel* is a callback that ends the request.
    """

    __slots__ = ("_cancel",)

    def __init__(self, listener: ListenerContext, cancel: Callable[[], None]) -> None:
        ClientConnection.__init__(self, listener)
        self._cancel = cancel
        listener.absent_clients.add(self)

    def write(self, data: bytes) -> None:
        pass

    def can_keep_alive(self, request: IncomingRequest) -> bool:  # noqa: ARG002
        return False

    def on_request_done(self, *, keep: bool, reset: bool) -> None:  # noqa: ARG002
        self.listener.remove_absent_client(self)

    def abort(self) -> None:
        self._cancel()
