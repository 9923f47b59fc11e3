"""The operator's reconcile loop: observe the grid, decide on actions without I/O, and apply them."""
