"""Clients for a running grid-edge lab: the Forge CLI, Kubernetes APIs and HTTP endpoints."""
