"""Refuse `key create --users-from` while invented names could spend without end."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from pydantic import ValidationError

from edge.clusters.topology import read_topologies
from edge.config.limits import NO_LIMITS
from edge.config.load import load_partial
from edge.config.problems import ConfigRejected
from edge.config.problems import Path as ConfigPath
from edge.config.spending import Caps
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.filters.usage.options import Options, read_budgets
from edge.keys.key_store import KeysUnchanged
from edge.limits.documents import Known
from edge.server.shared_state import read_standing, shared_key_file
from grid.contract.names import site_cluster
from grid.contract.topology import Upstream

_WHY = (
    "no key was created: whoever has it could invent names, and each would get a budget. "
    "First give every paid upstream a cap:"
)


def require_caps(config: Path) -> None:
    """Raise KeysUnchanged if a paid upstream of *config* is under a budget, and has no cap."""
    lines = []
    try:
        loaded = load_partial(config, os.environ)
        keys_file, inherited = shared_key_file(loaded), NO_LIMITS
        if keys_file is not None:
            inherited = read_standing(loaded, keys_file, SecretReader(), Known()).inherited
        upstreams = read_topologies(loaded, {}).upstreams().values()
        for index, chain in enumerate(loaded.gateway.filter_chains):
            for at, entry in enumerate(chain.filters):
                if entry.filter != "usage":
                    continue
                options = Options.model_validate(entry.options, context=loaded.load_context)
                if not read_budgets(options, inherited).are_set:
                    continue
                for model, path in _without_cap(options):
                    why = f"add `usd_per_month: 100` to the spending of {model}"
                    lines.append(
                        str(loaded.document.problem(("filter_chains", index, "filters", at, *path), why))
                    )
                lines += _uncapped_in_grid(options, upstreams)
    except ConfigRejected, ValidationError, FilterConfigError:
        why = f"no key was created, because the caps in {config} cannot be read: check it with -t"
        raise KeysUnchanged(why) from None
    if lines:
        raise KeysUnchanged("\n".join([_WHY, *lines]))


def _uncapped_in_grid(options: Options, upstreams: Iterable[Upstream]) -> Iterator[str]:
    """Yield the line to add for each paid API of a grid that has no cap, and no entry in *options*."""
    stated = {(each.cluster, each.model) for each in options.upstreams}
    for upstream in upstreams:
        clusters = (upstream.name, site_cluster(upstream.site))
        for prices in upstream.prices:
            is_stated = prices.model in options.paid or any(
                (each, prices.model) in stated for each in clusters
            )
            if prices.is_uncapped and not (prices.is_free or is_stated):
                yield (
                    f"{prices.model} at the cluster {upstream.name}: set `spending: {{usdPerMonth: 100}}` "
                    "in its InferenceProvider, without `unlimited`"
                )


def _without_cap(options: Options) -> Iterator[tuple[str, ConfigPath]]:
    entries = [
        (each.model, each.spending, ("upstreams", at, "spending"))
        for at, each in enumerate(options.upstreams)
    ]
    for model, spending, path in (
        *entries,
        *((model, each, ("paid", model)) for model, each in options.paid.items()),
    ):
        is_free = spending.input_price == spending.output_price == 0
        if not (is_free or spending.has_cap or options.accounts.get(spending.account or "", Caps()).has_cap):
            yield model, path
