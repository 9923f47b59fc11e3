"""Kubernetes access: API client, reflector and leader election."""
