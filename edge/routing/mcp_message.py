"""The parts of an MCP request that authorization and routing use."""

from dataclasses import dataclass
from typing import Final

KNOWN_VERSIONS: Final = ("2024-11-05", "2025-03-26", "2025-06-18", "2025-11-25")
"""The MCP protocol versions whose sessions start with an `initialize` request, oldest first."""


@dataclass(slots=True)
class McpMessage:
    """A JSON-RPC request, or a notification if `id` is None. A client's response has no `method` either.

    tool: the tool's name in a `tools/call`. version: the protocol version that `initialize` asks for.
    allowed_tools: the patterns of the tool names that the tenant may call, once `model_authorization` has
        run.
    path: the URL path of the MCP endpoint, before any filter rewrites it.
    """

    method: str
    id: str | int | None
    tool: str | None = None
    version: str | None = None
    allowed_tools: frozenset[str] | None = None
    path: bytes = b"/mcp"
