"""The soak test: seeded random faults on a grid-fleet lab, and a check that memory stays flat."""
