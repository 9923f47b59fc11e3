"""The embedded cluster's node: a kubelet that runs containers as processes, and the workload controllers.

See docs/reference/runtimes.md for its differences from a real node.
"""
