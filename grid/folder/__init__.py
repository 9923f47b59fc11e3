"""A site's folder in place of a Kubernetes API server, for a machine without Kubernetes."""
