"""The names under which a gateway sends its models, by which they are priced."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

UNCHANGED: Final = ""
"""Stands for the name of a model that no `upstream_rewrite` renames."""


class Naming(Enum):
    """How the name under which a request was sent bears on its prices."""

    USUAL = auto()  # the model's usual prices apply
    OTHER = auto()  # that name has other prices
    UNPRICED = auto()  # that name has none, so the usual ones stand in


class SentNames(NamedTuple):
    """The names that `upstream_rewrite` may give one model at one cluster.

    Attributes:
        usual: The name for a request that meets no rename's `conditions`.
        others: The names that depend on conditions, or on the listener.
    """

    usual: str = UNCHANGED
    others: tuple[str, ...] = ()


type Renames = Mapping[tuple[str, str], SentNames]
"""The names that are sent, by cluster and the model's name in requests."""
