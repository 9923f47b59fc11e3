"""An alias of `edge.cli.key_commands`, which keeps the released import path working."""

from edge.cli.key_commands import *  # noqa: F403
from edge.cli.usage_command import show_usage  # noqa: F401
