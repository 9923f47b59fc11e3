"""Kubernetes API adapter on the `kubernetes` client: kubeconfig, discovery, apply, delete and watch."""
