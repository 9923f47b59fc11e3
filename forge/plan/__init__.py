"""Planning: resource values, address allocation, diffing and ordering. This package does no I/O."""
