"""Helpers that read the spec and status of pods and workloads, and restart their containers."""
