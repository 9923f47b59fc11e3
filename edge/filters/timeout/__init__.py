"""The `timeout` filter: limit the wait for the upstream response head."""
