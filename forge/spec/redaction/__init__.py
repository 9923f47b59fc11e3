"""Mask possible secrets in error excerpts and `config show`."""
