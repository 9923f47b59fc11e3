"""Tests against real Kubernetes and helm, and what `make test-real` needs to run them."""
