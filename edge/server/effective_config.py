"""A configuration as it is understood: what is written and what is not, each filter's options among it."""

from __future__ import annotations

from typing import Any

from edge.config.load import Loaded
from edge.filters.registry import FILTERS


def understood(loaded: Loaded) -> dict[str, Any]:
    """Plain values, with variables replaced and defaults filled in; secrets are not covered. *loaded* is
    sound."""
    shown = loaded.gateway.model_dump(mode="json")
    for chain, plain in zip(loaded.gateway.filter_chains, shown["filter_chains"], strict=True):
        for entry, written in zip(chain.filters, plain["filters"], strict=True):
            config = FILTERS[entry.filter].config
            options = config.model_validate(entry.options, context=loaded.surroundings)
            written.update(options.model_dump(mode="json"))
    return shown
