"""Adapters for container engines, clusters, Kubernetes APIs, key material and the local machine."""
