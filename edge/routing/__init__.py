"""Provider selection from an immutable overlay snapshot. No I/O; every decision carries its reason."""
