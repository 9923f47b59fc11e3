"""JSON Patch, JSON merge patch and strategic merge patch.

Differences from kube-apiserver: a malformed list directive gets the same 500 with different text, and a JSON
Patch of the root path "" is rejected.
"""
