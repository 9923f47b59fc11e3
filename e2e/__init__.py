"""`grid-e2e`: run fault scenarios against the grid-edge lab. See docs/reference/verifier.md.

It uses `praxis-forge`, the network and `grid.contract`, and imports no other code that it verifies.
"""
