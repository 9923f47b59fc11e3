"""The `grid_route` filter: choose a provider from the routing overlay.

This package has the filter's options, sends its probes and writes its responses. The rules that it applies,
for health, load, queueing and sessions, are in `edge.routing`.
"""
