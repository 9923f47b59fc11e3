"""Upstream clusters: construction from the configuration, and health checks."""
