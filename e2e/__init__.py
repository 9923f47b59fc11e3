"""`grid-e2e`: run fault scenarios against the grid-edge lab. See docs/architecture/verifier.md.

It uses `praxis-forge`, the network and `grid.contract`, and imports no other code that it verifies.
"""

from praxis_shared_names import share_name

share_name(__name__, __path__)
