"""The released name of `edge.cli.key_commands`."""

from edge.cli.key_commands import *  # noqa: F403
from edge.cli.usage_command import show_usage  # noqa: F401
