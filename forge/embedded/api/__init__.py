"""The embedded Kubernetes API server. See docs/architecture/embedded.md for its resources and layout.

It runs in one thread with synchronous writes. Operations never await, so they are atomic without locks, and
nothing in this package may block. A SQLite commit costs less than the JSON handling around it.
"""
