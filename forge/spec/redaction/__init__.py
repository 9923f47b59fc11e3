"""Mask possible secrets in error excerpts, `config show` and logs."""
