"""The operator's reconcile loop: observe the grid, decide on actions without I/O, and apply them."""

# Keeps released imports such as `grid.reconcile.meshing` working.
__path__.append(f"{__path__[0]}/compat")
