"""Released module names of `grid.reconcile`, whose code is now in `grid.mesh`."""
