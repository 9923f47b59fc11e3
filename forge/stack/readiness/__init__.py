"""Readiness of applied Kubernetes objects: rollouts, Jobs, conditions, and the pods that block them."""

from forge import moved

moved.forward(__name__, "objects")
