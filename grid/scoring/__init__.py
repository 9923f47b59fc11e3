"""Rank providers by health, admission, hard gates, locality and load. No I/O."""
