"""Admin endpoints, readiness and `/status`."""
