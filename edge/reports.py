"""An alias of `edge.cli.reports`, which keeps the released import path working."""

from edge.cli.reports import *  # noqa: F403
