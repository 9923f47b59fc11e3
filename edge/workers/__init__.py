"""Several worker processes behind one set of listeners and admin endpoints (`runtime.threads` above 1)."""
