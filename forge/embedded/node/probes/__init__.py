"""Startup, readiness and liveness probes, and lifecycle hook handlers."""
