"""Build the `/status` document that the operator reads.

A gateway with several overlays reports the first, but its readiness covers all of them.
"""

from msgspec import UNSET
from msgspec.structs import replace

from edge.admin.limits import limit_report
from edge.admin.readiness import Readiness, route_health
from edge.filters.grid_route.filter import GridRoute
from edge.filters.quota.filter import Quota
from edge.filters.usage.filter import Usage
from edge.routing.coverage import coverage_by_model
from edge.routing.snapshot import Snapshot
from edge.server.runtime_config import RuntimeConfig
from grid.contract.overlay import Scope
from grid.contract.status import (
    LIMITS_QUERY,
    OUTCOMES_QUERY,
    Coverage,
    GatewayStatus,
    LimitReport,
    Loaded,
    Outcome,
    SpendReport,
    latest_outcomes,
)

_NO_COVERAGE = Coverage(routes=0, open=0, missing=0)


def status(readiness: Readiness) -> GatewayStatus:
    """Return the gateway's `/status` report: its readiness, routing overlay, store and spend.

    The overlay and model coverage are those of the first grid_route filter, and are empty if there is none.
    """
    routes, reasons = readiness.routes(), readiness.reasons()
    route = routes[0] if routes else None
    snapshot = route.view.snapshot if route else None
    scope = _scope(route, snapshot)
    accepted = route.file.accepted if route and route.file else None
    found = route_health(route, readiness.wall()) if route else None
    freshness = found.freshness if found else None
    loaded = _overlay_status(snapshot) if snapshot else None
    config = readiness.server.config
    serves = not readiness.server.draining and (freshness is None or freshness.serves)
    return GatewayStatus(
        network=scope.network or "",
        gateway=scope.gateway or "",
        site=scope.site or "",
        ready=not reasons,
        not_ready=reasons,
        draining=readiness.server.draining,
        accepted=loaded,
        serving=loaded if serves else None,
        age_s=freshness.age_s if freshness else None,
        rejections=accepted.rejections.total() if accepted else 0,
        last_rejection=accepted.last_rejection if accepted else None,
        coverage=found.coverage if found else _NO_COVERAGE,
        covered=coverage_by_model(snapshot, route.routing.rules.policy) if route and snapshot else (),
        bindings=sum(len(each.routing.bindings) for each in routes),
        store=config.store[0].status() if config and config.store else UNSET,
        spend=_spend(config) or UNSET,
    )


def full_status(readiness: Readiness) -> GatewayStatus:
    """Return the gateway's status, plus recent request outcomes and a report on its spending limits.

    That report lists the models without a price, and the caps and budgets that have no effect.
    """
    outcomes: list[Outcome] = []
    for route in readiness.routes():
        outcomes += route.routing.outliers.outcomes()
    config = readiness.server.config
    limits = limit_report(config) if config else LimitReport()
    return replace(status(readiness), outcomes=latest_outcomes(outcomes), limits=limits)


def as_asked(full: GatewayStatus, query: bytes) -> GatewayStatus:
    """Return the `/status` report without the optional fields that the URL's *query* did not ask for."""
    asked = query.decode(errors="replace").split("&")
    return replace(
        full,
        outcomes=full.outcomes if OUTCOMES_QUERY in asked else UNSET,
        limits=full.limits if LIMITS_QUERY in asked else UNSET,
    )


def _spend(config: RuntimeConfig | None) -> tuple[SpendReport, ...]:
    """Return this process's spend report as a tuple of one, or an empty tuple if no filter counts spend.

    All `quota` and `usage` filters share one counter, so the first filter's report is complete.
    """
    for chain in config.chains.values() if config else ():
        for step in chain.steps:
            if isinstance(step.filter, Quota | Usage) and step.filter.spend is not None:
                return (step.filter.spend.report(),)
    return ()


def _scope(route: GridRoute | None, snapshot: Snapshot | None) -> Scope:
    """Return the network, gateway and site of the active overlay.

    Without an overlay, return those that the route expects its overlay file to have.
    """
    if snapshot is not None:
        overlay = snapshot.overlay
        return Scope(overlay.network, overlay.gateway, overlay.site)
    return route.file.accepted.scope if route and route.file else Scope()


def _overlay_status(snapshot: Snapshot) -> Loaded:
    overlay = snapshot.overlay
    return Loaded(
        revision=overlay.revision,
        label=overlay.label,
        digest=overlay.digest,
        generated_at=overlay.generated_at,
        valid_until=overlay.valid_until,
        accepted_at=snapshot.accepted_at,
        candidates=len(overlay.candidates),
    )
