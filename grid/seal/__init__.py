"""Gossip encryption and certificate pinning."""
