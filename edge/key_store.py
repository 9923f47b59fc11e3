"""The released name of `edge.keys.key_store`."""

from edge.keys.key_store import *  # noqa: F403
