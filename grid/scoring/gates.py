"""A backward-compatible alias of the module `grid.scoring.constraints`."""

from grid.scoring.constraints import *  # noqa: F403
