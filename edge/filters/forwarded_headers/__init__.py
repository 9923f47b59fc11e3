"""The `forwarded_headers` filter: set X-Forwarded-* and find the client address."""
