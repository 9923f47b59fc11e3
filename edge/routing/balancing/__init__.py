"""Choosing among equal servers by load and by cached prompts, and the queue for when all are full."""
