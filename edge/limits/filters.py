"""Add the filters that a listener lacks for the limits that it inherits.

A filter that the listener already has narrows itself, by `FilterContext.inherited`.
"""

from collections.abc import Sequence
from dataclasses import replace

from edge.chain import Step
from edge.config.limits import EGRESS, MODELS, REGIONS, Limits, Setting
from edge.config.short_form import BUDGETS
from edge.filters.context import FilterContext
from edge.filters.grid_route.filter import GridRoute
from edge.filters.model_authorization.filter import ModelAuthorization
from edge.filters.quota.filter import Quota
from edge.filters.quota.options import Limits as QuotaLimits
from edge.filters.quota.options import Options as QuotaOptions
from edge.filters.usage.filter import Usage
from edge.filters.usage.options import Options as UsageOptions


def add_missing_filters(steps: list[Step], context: FilterContext) -> list[Step]:
    """Return a listener's *steps* with the filters for `context.inherited`. Raises FilterConfigError."""
    routers = [at for at, step in enumerate(steps) if "cluster" in step.filter.traits.writes]
    if not routers:  # no request reaches an upstream
        return steps
    first, last = routers[0], routers[-1] + 1
    before = [*_grants(steps, context.inherited), *_quotas(steps, context)]
    after = []
    if not _has(steps, Usage) and not context.inherited.settings.keys().isdisjoint(BUDGETS):
        after.append(Step("usage", Usage.build(UsageOptions(), context)))
    return [*steps[:first], *before, *steps[first:last], *after, *steps[last:]]


def unenforceable(steps: Sequence[Step], inherited: Limits) -> list[str]:
    """Return the inherited settings about where requests may go, if no filter of the listener knows that."""
    if _has(steps, GridRoute) or not any("cluster" in step.filter.traits.writes for step in steps):
        return []
    return [name for name in (REGIONS, EGRESS) if name in inherited.settings]


def _has(steps: Sequence[Step], kind: type) -> bool:
    return any(isinstance(step.filter, kind) for step in steps)


def _grants(steps: list[Step], inherited: Limits) -> list[Step]:
    grants = Setting() if _has(steps, ModelAuthorization) else inherited.get(MODELS)
    for name in unenforceable(steps, inherited):
        grants = Limits({MODELS: grants}).narrow(MODELS, _no_model_if_limited(inherited.get(name)))
    return [Step("model_authorization", ModelAuthorization.of_models(grants))] if grants.limits_anyone else []


def _no_model_if_limited(setting: Setting) -> Setting:
    tenants = setting.tenants.items()
    default = None if setting.default is None else ()
    return Setting(default, {tenant: None if value is None else () for tenant, value in tenants})


def _quotas(steps: list[Step], context: FilterContext) -> list[Step]:
    """Return a filter for each of the peers' quotas. It has the peer's ID, so that both keep one count."""
    own = {}
    for step in steps:
        if isinstance(step.filter, Quota):
            own[step.filter.filter_id, step.filter.options.window_secs] = step
    added = []
    for peers_id, window_s in context.inherited.quotas:
        namesake = own.get((peers_id, window_s))
        if namesake is not None and namesake.applies is None:
            continue
        # Beside an own quota with conditions and the same ID, one count would get its requests twice.
        filter_id = peers_id if namesake is None else f"{peers_id}+inherited"
        inherited = Limits(context.inherited.settings, ((filter_id, window_s),))
        # A `usage` filter knows which upstreams accept `stream_options`.
        options = QuotaOptions(
            window_secs=window_s, default=QuotaLimits(), request_usage=not _has(steps, Usage)
        )
        quota = Quota.build(options, replace(context, filter_id=filter_id, inherited=inherited))
        added.append(Step("quota", quota))
    return added
