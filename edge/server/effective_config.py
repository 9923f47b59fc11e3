"""Compute the effective configuration: the loaded one with all defaults, also of filter options."""

from collections.abc import Iterable
from typing import Any

from edge.config.clusters import Cluster
from edge.config.load import LoadedConfig
from edge.filters.registry import FILTERS


def effective_config(loaded: LoadedConfig, generated: Iterable[Cluster] = ()) -> dict[str, Any]:
    """Dump a valid configuration with variables expanded and defaults filled in. Secrets are not redacted."""
    config = loaded.gateway.model_dump(mode="json")
    config["clusters"] += [cluster.model_dump(mode="json") for cluster in generated]
    for chain, plain in zip(loaded.gateway.filter_chains, config["filter_chains"], strict=True):
        for entry, written in zip(chain.filters, plain["filters"], strict=True):
            model = FILTERS[entry.filter].config
            options = model.model_validate(entry.options, context=loaded.load_context)
            written.update(options.model_dump(mode="json"))
    return config
