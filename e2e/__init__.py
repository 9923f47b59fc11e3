"""The verifier: runs scenarios on the grid-edge lab and checks each promise. See docs/verifier.md.

It uses `praxis-forge`, the network and `grid.contract`, and imports no other code of what it verifies.
"""
