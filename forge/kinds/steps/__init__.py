"""Released names only. Steps are in forge/stack."""
