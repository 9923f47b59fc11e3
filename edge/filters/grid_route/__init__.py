"""The `grid_route` filter: choose a provider from the routing overlay."""
