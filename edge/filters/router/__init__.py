"""The `router` filter: choose a cluster by path, host, method and headers."""
