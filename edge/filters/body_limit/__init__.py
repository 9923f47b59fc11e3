"""The `body_limit` filter: limit the request body size."""
