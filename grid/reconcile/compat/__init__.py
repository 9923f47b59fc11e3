"""Aliases that keep old `grid.reconcile` imports working, for code that is now in `grid.mesh`."""
