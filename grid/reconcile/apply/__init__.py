"""Write the decided actions to the Kubernetes API."""
