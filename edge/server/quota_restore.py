"""Start the daily token quotas of a gateway without a store from the totals in its usage file."""

from collections import Counter
from contextlib import suppress
from pathlib import Path

from edge.chain import Chain
from edge.filters.quota.filter import Quota
from edge.filters.usage.filter import Usage
from edge.money.periods import day_of
from edge.money.storage.usage_file import UsageFileError, read_totals
from edge.server.runtime_config import RuntimeConfig
from grid.contract.names import limited_name

_DAY_S = 86_400


def restore_quotas(config: RuntimeConfig, wall: float) -> None:
    """Count the tokens in the usage files towards each quota whose window is whole days. Blocks.

    Call this once, before any worker starts. A store has these tokens already.
    """
    if config.store is not None:
        return
    chains = list(config.chains.values())
    for quota in config.filters(Quota):
        window_s = quota.options.window_secs
        if window_s % _DAY_S:
            continue
        used = Counter[str]()
        for file in _files_within(quota, chains):
            with suppress(UsageFileError):  # `restore_usage` reports it
                for row, amounts in read_totals(file, day_of(wall // window_s * window_s)).items():
                    used[limited_name(row.tenant)] += amounts.input_tokens + amounts.output_tokens
        quota.counts.advance(wall)
        quota.counts.earlier = dict(used)


def _files_within(quota: Quota, chains: list[Chain]) -> set[Path]:
    """Return the usage files that record only requests which *quota* has counted."""
    counted: set[Path] = set()
    uncounted: set[Path] = set()
    for chain in chains:
        counts_all = any(step.filter is quota and step.applies is None for step in chain.steps)
        for usage in chain.filters(Usage):
            if usage.journal.file is not None:
                (counted if counts_all else uncounted).add(usage.journal.file)
    return counted - uncounted
