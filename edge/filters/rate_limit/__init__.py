"""The `rate_limit` filter: limit the request rate with token buckets."""
