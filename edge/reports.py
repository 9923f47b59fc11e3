"""The released name of `edge.cli.reports`."""

from edge.cli.reports import *  # noqa: F403
