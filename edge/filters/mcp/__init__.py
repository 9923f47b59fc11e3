"""The `mcp` filter: read the method and tool name of an MCP request."""
