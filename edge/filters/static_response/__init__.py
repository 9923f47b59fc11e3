"""The `static_response` filter: return a fixed response."""
