"""An alias of `edge.cli.reprice_command`, which keeps the released import path working."""

from edge.cli.reprice_command import *  # noqa: F403
