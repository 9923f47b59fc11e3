"""The `access_log` filter: one JSON log line per request."""
