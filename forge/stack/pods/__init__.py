"""Helpers that read the spec and status of pods and workloads, and restart their containers.

This includes how the state of one pod and its containers is described. `readiness` judges whole workloads.
"""
