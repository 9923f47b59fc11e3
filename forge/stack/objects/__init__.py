"""The Kubernetes objects that steps declare: their owners, their fields and their drift."""
