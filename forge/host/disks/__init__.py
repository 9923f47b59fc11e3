"""Volumes with a size, and what a power loss or a full disk does to a volume."""
