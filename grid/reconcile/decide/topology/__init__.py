"""Render the upstream clusters and provider routes of gateways."""
