"""Rank providers by health, admission, hard constraints, locality and load. No I/O."""
