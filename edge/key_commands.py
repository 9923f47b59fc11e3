"""The released name of `edge.cli.key_commands`."""

from edge.cli.key_commands import *  # noqa: F403
