"""Deployment, ReplicaSet, EndpointSlice and node lifecycle controllers."""
