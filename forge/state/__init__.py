"""Persistent state: the state file, its migrations, locks and the per-user registry of labs."""
