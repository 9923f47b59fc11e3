"""Server-side Table output for `kubectl get`."""
