"""Replace a provider's response and item IDs in a JSON body or an event stream.

Only the API's own ID fields change. Metadata and output come from the client, which must not be able to have
an arbitrary ID issued to it.
"""

import re
from collections.abc import Callable
from typing import Final

import msgspec

from edge.filters.json_object import Members, encoded, read_elements, read_members
from edge.routing.sessions.response_ids import ITEM_ID_FIELDS, is_path_safe
from edge.wire.messages import Reply
from edge.wire.sse import is_event_stream

MAX_BUFFERED_BYTES: Final = 32 * 1024 * 1024
_DATA: Final = b"data:"
_HAS_OBJECT: Final = re.compile(rb'"(?:response|response_id|item)"').search
_ITEM_ID: Final = re.compile(rb'"item_id": ?"([^"]*)"').search
_MAX_ISSUED: Final = 1024


class ResponseIdRewriter:
    """A BodyRewriter that replaces a provider's Responses API IDs with IDs issued by the gateway.

    The gateway's ("public") IDs record which provider holds the response. The rewriter buffers one line of a
    stream, or a whole JSON body. Item IDs change only if *public_item_id* is given.
    """

    def __init__(
        self, public_id: Callable[[str], str], public_item_id: Callable[[str], str] | None = None
    ) -> None:
        self._public_id = public_id
        self._public_item_id = public_item_id
        self._issued: dict[bytes, bytes] = {}
        self._is_stream = False
        self._buffer = bytearray()

    def begin(self, reply: Reply) -> bool:
        self._is_stream = is_event_stream(reply.get(b"content-type"))
        return reply.status < 300 and reply.get(b"content-encoding") in (None, b"identity")

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        self._buffer += data
        if len(self._buffer) > MAX_BUFFERED_BYTES:
            return None
        if not self._is_stream:
            return _edit(bytes(self._buffer), self._response) if last else b""
        if not last and b"\n" not in data and b"\r" not in data:
            return b""
        lines = bytes(self._buffer).splitlines(keepends=True)
        self._buffer[:] = b"" if last or data.endswith((b"\n", b"\r")) else lines.pop()
        return b"".join(map(self._line, lines))

    def _line(self, line: bytes) -> bytes:
        if not line.startswith(_DATA):
            return line
        if not _HAS_OBJECT(line):
            found = None if self._public_item_id is None else _ITEM_ID(line)
            if found is None:
                return line
            issued = self._issued.get(found[1])
            if issued is not None:  # nearly every event is a delta of a known item, so do not parse it
                return line[: found.start(1)] + issued + line[found.end(1) :]
        end = len(line.rstrip(b"\r\n"))
        return b"data: " + _edit(line[len(_DATA) : end], self._event).removeprefix(b" ") + line[end:]

    def _event(self, event: Members) -> None:
        _replace(event, self._public_id, "response_id")
        _replace(event, self._item_id, "item_id")
        for name, change in (("response", self._response), ("item", self._item)):
            if name in event:
                event[name] = msgspec.Raw(_edit(bytes(event[name]), change))

    def _response(self, response: Members) -> None:
        """Replace the provider's IDs with the gateway's in a Responses API response or list of items."""
        _replace(response, self._public_id, "id", "previous_response_id")
        if self._public_item_id is None:
            return
        _replace(response, self._item_id, "first_id", "last_id")
        for name in ("output", "data"):
            text = bytes(response.get(name, b""))
            if text.startswith(b"["):
                items = (_edit(bytes(item), self._item) for item in read_elements(text))
                response[name] = msgspec.Raw(b"[%b]" % b",".join(items))

    def _item(self, item: Members) -> None:
        _replace(item, self._item_id, *ITEM_ID_FIELDS)

    def _item_id(self, own_id: str) -> str:
        public_id = own_id if self._public_item_id is None else self._public_item_id(own_id)
        if len(self._issued) < _MAX_ISSUED:
            self._issued[own_id.encode()] = public_id.encode()
        return public_id


def _edit(text: bytes, change: Callable[[Members], None]) -> bytes:
    """Parse *text* as a JSON object, let *change* edit its members, and return it encoded again.

    *text* is returned unchanged if it is not a JSON object, or if *change* finds it invalid.
    """
    try:
        members = read_members(text)
        change(members)
        return msgspec.json.encode(members)
    except ValueError, msgspec.DecodeError, RecursionError:
        return text


def _replace(members: Members, public_id: Callable[[str], str], *names: str) -> None:
    for name in names:
        value = msgspec.json.decode(members[name]) if name in members else None
        if isinstance(value, str) and is_path_safe(value):
            members[name] = encoded(public_id(value))
