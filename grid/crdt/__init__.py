"""Conflict-free replicated data types: LWW register, OR-Set, G-Counter and their snapshot. No I/O."""
