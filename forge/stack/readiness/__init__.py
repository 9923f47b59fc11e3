"""Readiness of applied Kubernetes objects: rollouts, Jobs, conditions, and the pods that block them."""
