"""The parts of an MCP request that authorization and routing use."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class McpMessage:
    """A JSON-RPC request, or a notification if `id` is None.

    tool: set for `tools/call`. version: the protocol version that `initialize` asks for.
    allowed_tools: the tenant's patterns, once `model_authorization` has run.
    """

    method: str
    id: str | int | None
    tool: str | None = None
    version: str | None = None
    allowed_tools: frozenset[str] | None = None
