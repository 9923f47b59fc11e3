"""Recognise error responses that show that a server did not run a request, so that it can fail over."""

import re
from typing import Final

from edge.chain import Exchange, Reply, Response
from edge.exchange import ERROR_STATUSES, REFUSAL_STATUSES
from edge.money.tokens.token_usage import read_answer
from edge.routing.health.error_text import says_prompt_is_too_long
from edge.wire.errors import error_response
from edge.wire.forwarder import EXCERPT_BYTES
from edge.wire.key_mask import KeyMask
from edge.wire.sse import first_event

_LOST_ANSWER: Final = re.compile(rb'"code":"upstream_(?:reset|protocol|response_too_large)"')


def is_unserved(exchange: Exchange, reply: Reply) -> bool:
    """Return whether the response is an error that shows that the server did not run the request.

    Any 4xx, 501, 503 or 529 counts. So does a 500 or 502, unless a gateway in between reports that it lost
    the server's answer.
    """
    if reply.status in ERROR_STATUSES:
        # A gateway in front of the server reports a reset as 502. The server may have done the work then.
        return _LOST_ANSWER.search(exchange.excerpt) is None
    return reply.status in REFUSAL_STATUSES


def is_too_long(exchange: Exchange, reply: Reply) -> bool:
    """Return whether the response says that the prompt does not fit in the model's context.

    For a stream, the first event is checked.
    """
    error = exchange.excerpt if reply.status >= 300 else read_answer(first_event(exchange.excerpt)).error
    return says_prompt_is_too_long(error, exchange.request.body)


def as_response(exchange: Exchange, reply: Reply) -> Response:
    """Copy a server's "prompt too long" error into a Response, to send it to the client later."""
    text = KeyMask(exchange.upstream_key or b"").hide(exchange.excerpt)
    if len(text) >= EXCERPT_BYTES:  # only its start was read, which is no longer valid JSON
        is_anthropic = exchange.probe_path.endswith(b"/messages")
        message = text.decode(errors="replace")
        return error_response(400, "context_length_exceeded", message, is_anthropic=is_anthropic)
    content_type = reply.get(b"content-type") or b"application/json"
    return Response(reply.status, text, ((b"content-type", content_type),))
