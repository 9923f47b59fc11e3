"""An alias of `edge.keys.key_store`, which keeps the released import path working."""

from edge.keys.key_store import *  # noqa: F403
