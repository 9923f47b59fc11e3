"""Measure the tokens of one request, for the `quota` and `usage` filters."""
