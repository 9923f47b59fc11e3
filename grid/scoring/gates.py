"""The released name of `grid.scoring.constraints`."""

from grid.scoring.constraints import *  # noqa: F403
