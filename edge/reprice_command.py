"""The released name of `edge.cli.reprice_command`."""

from edge.cli.reprice_command import *  # noqa: F403
