"""Authentication, RBAC, service account tokens and the cluster's certificates."""
