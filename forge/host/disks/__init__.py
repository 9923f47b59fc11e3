"""Volumes of a fixed size, and the simulation of a power loss or a full disk on a volume."""
