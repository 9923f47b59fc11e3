"""Provider selection from an immutable overlay snapshot. No I/O; every decision carries its reason."""

from edge import moved

moved.install()
