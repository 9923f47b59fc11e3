"""The `concurrency_limit` filter: limit the requests in flight."""
