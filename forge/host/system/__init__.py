"""Queries of the local machine: routes, ports, resource limits and health probes."""
