"""Backward-compatible aliases for names that are now in `grid.mesh.swim_keys`."""

from grid.mesh import swim_keys

NoKey = swim_keys.KeyProblem
keys_of = swim_keys.read_keys
ring_of = swim_keys.build_keyring
