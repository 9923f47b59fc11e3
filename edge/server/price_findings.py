"""What the checks of a configuration's prices have in common."""

from collections.abc import Mapping
from typing import NamedTuple

from edge.chain import Chain
from edge.config.problems import Path
from edge.filters.usage.filter import Usage

type Chains = Mapping[str, Chain]


class Findings(NamedTuple):
    """Messages by their place in the configuration."""

    errors: dict[Path, str]
    warnings: dict[Path, str]


def usage_filters(chains: Chains) -> list[Usage]:
    return [usage for chain in chains.values() for usage in chain.filters(Usage)]
