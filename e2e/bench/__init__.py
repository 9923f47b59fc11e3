"""`grid-e2e bench`: the same load through the grid and through HAProxy, side by side."""
