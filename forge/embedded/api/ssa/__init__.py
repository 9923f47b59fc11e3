"""Server-side apply: field ownership, merging and conflicts.

Differences from kube-apiserver: fields owned under another API version are not converted, because conversion
changes only apiVersion here, and conflicts are sorted by manager.
"""
