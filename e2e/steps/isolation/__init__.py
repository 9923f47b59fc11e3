"""Checks of the `boundary` scenario: published addresses, leaked secrets and probes from pods."""
