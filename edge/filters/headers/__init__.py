"""The `headers` filter: add, set and remove headers."""
