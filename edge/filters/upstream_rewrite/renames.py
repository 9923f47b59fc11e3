"""Find the renames in a configuration and its topology, for the filters that price a model by its name."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from pydantic import ValidationError

from edge.config.load import LoadedConfig
from edge.config.model import FilterEntry
from edge.filters.upstream_rewrite.options import ClusterRewrite, Options
from edge.money.prices.sent_names import UNCHANGED, Renames, SentNames
from grid.contract.topology import Upstream

type _Names = dict[tuple[str, str], list[str]]


def read_renames(loaded: LoadedConfig, chain_name: str) -> Renames:
    """Return the renames that the requests of a filter chain may meet, at any listener that has the chain."""
    chains = {chain.name: chain.filters for chain in loaded.gateway.filter_chains}
    by_listener: list[_Names] = []
    for listener in loaded.gateway.listeners:
        if chain_name in listener.filter_chains:
            entries = [entry for name in listener.filter_chains for entry in chains.get(name, ())]
            by_listener.append(_possible_names(entries, loaded))
    renames = {}
    for key in set().union(*by_listener):
        usual, *others = dict.fromkeys(name for names in by_listener for name in names[key])
        renames[key] = SentNames(usual, tuple(others))
    return renames


def _possible_names(entries: Iterable[FilterEntry], loaded: LoadedConfig) -> _Names:
    """Return the names that each model may have after the filters *entries*, beginning with the usual one."""
    names: _Names = defaultdict(lambda: [UNCHANGED])
    for entry in entries:
        for rule in _rules(entry, loaded):
            for model, sent in rule.models.items():
                if entry.conditions:
                    names[rule.name, model].append(sent)
                else:
                    names[rule.name, model] = [sent]
    return names


def _rules(entry: FilterEntry, loaded: LoadedConfig) -> list[ClusterRewrite]:
    if entry.filter != "upstream_rewrite":
        return []
    try:
        return Options.model_validate(entry.options, context=loaded.load_context).clusters
    except ValidationError:  # building that filter reports it
        return []


def declared_rules(upstreams: Iterable[Upstream]) -> Iterator[ClusterRewrite]:
    """Yield a rule for each backend whose InferenceProvider gives a model another name in `model`."""
    for upstream in upstreams:
        if upstream.renames:
            yield ClusterRewrite(name=upstream.name, models=dict(upstream.renames))
