"""An alias of `edge.cli.arguments`, which keeps the released import path working."""

from edge.cli.arguments import *  # noqa: F403
