"""Read the limits that a gateway's own file states. No I/O."""

from pydantic import ValidationError

from edge.config.limits import NO_LIMITS, Limits
from edge.config.load import LoadedConfig
from edge.config.model import FilterEntry
from edge.filters.grid_route.options import Options as RouteOptions
from edge.filters.model_authorization.options import Options as GrantOptions
from edge.filters.quota.options import Options as QuotaOptions
from edge.filters.registry import FILTERS, filter_ids
from edge.filters.usage.options import Options as UsageOptions
from edge.limits.rules import combine

_AUTHENTICATION = ("api_key_auth", "jwt_auth")
_WITH_LIMITS: tuple[type[RouteOptions | GrantOptions | QuotaOptions | UsageOptions], ...] = (
    RouteOptions,
    GrantOptions,
    QuotaOptions,
    UsageOptions,
)


def stated_limits(loaded: LoadedConfig) -> dict[str, Limits]:
    """Return the limits of each listener that has tenants, by its name."""
    chains = {chain.name: chain for chain in loaded.gateway.filter_chains}
    stated = {}
    for listener in loaded.gateway.listeners:
        entries: list[tuple[str, FilterEntry]] = []
        for name in listener.filter_chains:
            if name in chains:
                entries += zip(filter_ids(chains[name]), chains[name].filters, strict=True)
        if any(entry.filter in _AUTHENTICATION for _, entry in entries):
            stated[listener.name] = combine([_limits_of(*each, loaded) for each in entries])
    return stated


def check_limit_options(loaded: LoadedConfig) -> None:
    """Raise ValidationError if a filter that can state limits has invalid options."""
    for chain in loaded.gateway.filter_chains:
        for entry in chain.filters:
            model = _options_model(entry)
            if model is not None:
                model.model_validate(entry.options, context=loaded.load_context)


def _options_model(
    entry: FilterEntry,
) -> type[RouteOptions | GrantOptions | QuotaOptions | UsageOptions] | None:
    kind = FILTERS.get(entry.filter)
    return next((each for each in _WITH_LIMITS if kind is not None and kind.config is each), None)


def _limits_of(filter_id: str, entry: FilterEntry, loaded: LoadedConfig) -> Limits:
    model = _options_model(entry)
    if model is None:
        return NO_LIMITS
    try:
        options = model.model_validate(entry.options, context=loaded.load_context)
    except ValidationError:  # building the filter reports it, and the configuration is rejected
        return NO_LIMITS
    if isinstance(options, QuotaOptions):
        return (
            NO_LIMITS if entry.conditions else Limits(options.limits(), ((filter_id, options.window_secs),))
        )
    return Limits(options.limits())
