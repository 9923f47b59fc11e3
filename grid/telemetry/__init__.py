"""Structured logs, metrics and admin endpoints, shared by Grid and the gateway."""
