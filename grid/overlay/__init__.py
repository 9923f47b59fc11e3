"""Deterministic rendering of one gateway's overlay from the providers' offers. No I/O."""
