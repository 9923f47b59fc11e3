"""Stack logic without I/O: templates, manifests, fingerprints, dependencies and wait conditions."""
