"""Drive one request through its handler's phases and start forwarding it.

    begin ─► on_head ─► (read body) ─► on_body ─► Forwarder

Either phase can end the request with a local response.
"""

from typing import Final

from edge.wire.encoder import CONTINUE
from edge.wire.faults import LocalFault, too_large
from edge.wire.forwarder import Forwarder
from edge.wire.handler import WAIT
from edge.wire.messages import Response
from edge.wire.pool import Cluster
from edge.wire.response_writer import ResponseWriter
from edge.wire.sse import asks_for_stream
from edge.wire.timer_wheel import NEVER

STOPPING: Final = LocalFault(503, "draining", "The gateway is stopping. Try again.", retry_after_s=1)
NO_ROOM: Final = LocalFault(
    503, "overloaded", "The gateway holds too many large requests. Try again.", retry_after_s=1
)


class ActiveRequest(ResponseWriter):
    """The request that a client connection is serving."""

    __slots__ = ()

    def begin(self) -> None:
        """Start the request: call the handler's `on_head`, and `on_body` too if the body is complete."""
        handler, request, limits = self.handler, self.request, self._downstream.listener.limits
        response = handler.on_head()
        if response is not None:
            if response is WAIT:
                self._downstream.hold_request()
                handler.on_wait(self._begin_again)
            else:
                self.respond(response)
            return
        self._limit = handler.body_limit = limit = min(handler.body_limit, limits.body_bytes)
        if request.complete and request.received <= limit:
            self._run_body_phase()
            return
        self.wants_body = True
        self.on_body_data()
        if self.wants_body and request.expects_continue and not request.received:
            self._downstream.write(CONTINUE)

    def _begin_again(self, _: Response | Cluster) -> None:
        self._downstream.release_request()

    def on_body_data(self) -> None:
        """Check the body received so far, and run the body phase once it is complete."""
        request = self.request
        if request.fault is not None:
            self.respond(self.handler.refuse(request.fault))
        elif max(request.declared_length, request.received) > self._limit:
            self.respond(self.handler.refuse(too_large(self._limit)))
        elif request.complete:
            self.wants_body = False
            self._run_body_phase()
        elif not self._count_body(request.received):
            self.refuse(NO_ROOM)

    def _run_body_phase(self) -> None:
        request, handler = self.request, self.handler
        if not self._count_body(request.received):
            self.refuse(NO_ROOM)
            return
        is_compressed = b"content-encoding" in request.fields
        outcome = handler.on_body()
        # A filter may have decompressed the body, which then takes more memory than was counted.
        if is_compressed and not self._count_body(len(request.body)):
            outcome = handler.refuse(NO_ROOM)
        self._proceed(outcome)

    def _count_body(self, size: int) -> bool:
        """Set this request's count in the process's body memory to *size* bytes, and return True.

        Returns False, and changes nothing, if there is no room for *size* bytes or, if that is larger, for
        the declared Content-Length.
        """
        if size == 0 and self.request.declared_length <= 0:
            return True
        bodies = self._downstream.listener.dispatcher.bodies
        # The owner is fixed when the first bytes are counted. A reload may change the request's tenant later,
        # and the bytes must be released from the tenant that they were added to.
        if not self._body_bytes:
            self._body_owner = self.handler.body_owner()
        if not bodies.has_room(max(size, self.request.declared_length), self._body_bytes, self._body_owner):
            return False
        bodies.add(size - self._body_bytes, self._body_owner)
        self._body_bytes = size
        return True

    def refuse(self, fault: LocalFault) -> None:
        """Answer the request with the error response for *fault*, such as a 408 for a body that is late."""
        self.respond(self.handler.refuse(fault))

    def refuse_if_unsent(self, *, only_waiting: bool) -> bool:
        """During a drain, answer this request with 503 if no backend can have it. Return True if so.

        With *only_waiting*, only a request that waits in a filter, such as in the queue, is answered.
        """
        handler = self.handler
        if handler.is_forwarded or (only_waiting and not handler.is_waiting()):
            return False
        handler.withdraw()
        if self._forwarder is not None:
            self._forwarder.cancel()
        self.respond(handler.refuse(STOPPING))
        return True

    def _proceed(self, outcome: Response | Cluster) -> None:
        if self._downstream.listener.limits.starts_streams and asks_for_stream(self.request.body):
            self.watch_for_silence()
        if isinstance(outcome, Response):
            if outcome is WAIT:
                self.handler.on_wait(self._proceed)
            else:
                self.respond(outcome)
            return
        downstream = self._downstream
        downstream.deadline = NEVER  # upstream timeouts apply from here
        listener = downstream.listener
        forwarder = self._forwarder = Forwarder(
            self, listener.dispatcher.wheel, listener.connector, outcome, listener.limits.response_bytes
        )
        forwarder.attempt()
