"""Controllers that need no node: namespaces, CRDs, garbage collection and accounts."""
