"""Defaulting and validation of built-in kinds."""
