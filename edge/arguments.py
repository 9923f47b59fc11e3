"""The released name of `edge.cli.arguments`."""

from edge.cli.arguments import *  # noqa: F403
