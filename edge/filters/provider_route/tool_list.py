"""Cut a server's `tools/list` down to the tools that this gateway routes to it.

An edge then learns nothing of undeclared tools, and can tell which candidates share the server.
"""

import json

from edge.routing.mcp_response import ResponseReader, listed_tools
from edge.wire.messages import Reply
from edge.wire.sse import is_event_stream


class ToolListFilter:
    """A BodyRewriter that removes the tools not in *names* from an MCP `tools/list` response.

    It sends only the JSON-RPC response, as JSON or as an event, whichever the server used.
    """

    def __init__(self, names: set[str]) -> None:
        self._names = names
        self._is_stream = False
        self._reader: ResponseReader | None = None

    def begin(self, reply: Reply) -> bool:
        self._is_stream = is_event_stream(reply.get(b"content-type"))
        self._reader = ResponseReader(is_stream=self._is_stream)
        return reply.status < 300

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        try:
            response = None if self._reader is None else self._reader.feed(data, last=last)
            if response is None:
                return b""
            self._reader, tools = None, listed_tools(response)
            if tools is not None:
                response["result"]["tools"] = [tool for tool in tools if tool["name"] in self._names]
            text = json.dumps(response).encode()
        except ValueError, RecursionError:
            return None
        return b"data: %b\n\n" % text if self._is_stream else text
