"""Readiness: whether a traffic manager should send clients to this gateway.

The gateway must be listening and not draining, with valid certificates, its secret files, a fresh overlay and
the required routes. A new gateway also waits for the keys and spend in its shared store. One provider's
failure does not affect readiness while another candidate is open.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from edge.admin.certificate_expiry import CertificateExpiry
from edge.chain import Chain
from edge.filters.grid_route.filter import GridRoute
from edge.overlay_reload import OverlayFile
from edge.routing.coverage import coverage, is_covered
from edge.routing.freshness import Freshness, OverlayAge, check_freshness
from edge.server.jwks_refresh import jwt_filters
from edge.server.runtime_config import RuntimeConfig
from grid.contract.names import INFERENCE_MODEL
from grid.contract.status import Coverage, NotReady
from praxis_frozen import Frozen

log = logging.getLogger("edge.readiness")

_BY_AGE = {
    OverlayAge.ABSENT: NotReady.NO_OVERLAY,
    OverlayAge.NOT_READY: NotReady.OVERLAY_AGED,
    OverlayAge.EXPIRED: NotReady.OVERLAY_EXPIRED,
}


class ServerView(Protocol):
    """The server state that readiness and the admin endpoints use."""

    draining: bool
    config: RuntimeConfig | None

    def connections(self) -> Mapping[str, int]:
        """Return the number of open connections per listener; empty if none is listening."""

    def lacks_shared_state(self) -> bool:
        """Return whether the gateway has yet to load the keys, default limits or spend from its store."""

    @property
    def overload_reason(self) -> str | None:
        """The name of the resource limit because of which new requests are refused; None if there is none."""


class RouteHealth(Frozen):
    """How fresh one grid_route filter's routing overlay is, and whether its models can be served.

    `freshness` is None if the filter has static candidates instead of an overlay.
    """

    freshness: Freshness | None
    coverage: Coverage


def route_health(route: GridRoute, now: float) -> RouteHealth:
    """Return how fresh a grid_route filter's routing overlay is, and whether its models can be served.

    *now* is in Unix seconds.
    """
    snapshot, age = route.view.snapshot, route.routing.age
    required = [(INFERENCE_MODEL, name) for name in route.options.required_models]
    return RouteHealth(
        None if age is None else check_freshness(snapshot, age, now),
        coverage(snapshot, required, route.routing.rules.policy),
    )


def routes(chains: Mapping[str, Chain]) -> tuple[GridRoute, ...]:
    """Return the distinct grid_route filters of *chains*, in order."""
    found = (route for chain in chains.values() for route in chain.filters(GridRoute))
    return tuple({id(route): route for route in found}.values())


def overlay_files(chains: Mapping[str, Chain]) -> dict[OverlayFile, int]:
    """Return the overlay files to watch, each with its shortest configured debounce in ms."""
    found: dict[OverlayFile, int] = {}
    for route in routes(chains):
        if route.watched_file is not None:
            file, debounce_ms = route.watched_file, route.debounce_ms
            found[file] = min(debounce_ms, found.get(file, debounce_ms))
    return found


def not_ready_reasons(
    route_states: Iterable[RouteHealth],
    *,
    listening: bool,
    draining: bool,
    certificates_valid: bool,
    secrets_present: bool,
    has_read_store: bool,
) -> tuple[NotReady, ...]:
    """Return the distinct reasons for not being ready, in the status contract's order."""
    found = {NotReady.NO_LISTENER} if not listening else set()
    found |= {NotReady.DRAINING} if draining else set()
    found |= {NotReady.TLS_MISSING} if not certificates_valid else set()
    found |= {NotReady.AUTH_MISSING} if not secrets_present else set()
    found |= {NotReady.STORE_UNREAD} if not has_read_store else set()
    for each in route_states:
        found |= set(_route_reasons(each))
    return tuple(reason for reason in NotReady if reason in found)


def _route_reasons(standing: RouteHealth) -> Iterator[NotReady]:
    state = standing.freshness.state if standing.freshness else OverlayAge.OK
    if state in _BY_AGE:
        yield _BY_AGE[state]
    if state is not OverlayAge.ABSENT and not is_covered(standing.coverage):
        yield NotReady.NO_COVERAGE


@dataclass(slots=True)
class Readiness:
    """Decides whether the running gateway is ready for traffic, and logs when that changes.

    `wall` returns Unix seconds.
    """

    server: ServerView
    wall: Callable[[], float]
    certificates: CertificateExpiry = field(default_factory=CertificateExpiry)
    missing_secrets: tuple[Path, ...] = ()
    _logged_reasons: tuple[NotReady, ...] = ()
    _logged_age: OverlayAge = OverlayAge.OK

    def routes(self) -> tuple[GridRoute, ...]:
        """Return the grid_route filters of the active configuration."""
        config = self.server.config
        return () if config is None else routes(config.chains)

    def reasons(self) -> tuple[NotReady, ...]:
        """Return the reasons for not being ready. Overlay checks apply only to gateways with a grid_route."""
        now = self.wall()
        return not_ready_reasons(
            [route_health(route, now) for route in self.routes()],
            listening=self.server.config is not None and bool(self.server.connections()),
            draining=self.server.draining,
            certificates_valid=self.certificates.is_valid(now),
            secrets_present=not self.missing_secrets
            and all(
                auth.has_keys() or auth.options.allow_api_keys for auth in jwt_filters(self.server.config)
            ),
            has_read_store=not self.server.lacks_shared_state(),
        )

    def log_changes(self) -> None:
        """Log changes of readiness and overlay age since the last call."""
        reasons, age = self.reasons(), self._age()
        if reasons != self._logged_reasons:
            level = logging.WARNING if reasons else logging.INFO
            log.log(level, "not ready" if reasons else "ready", extra={"reason": list(reasons)})
        if age is not self._logged_age:
            level = logging.INFO if age is OverlayAge.OK else logging.WARNING
            log.log(level, "overlay age", extra={"state": age, "previous_state": self._logged_age})
        self._logged_reasons, self._logged_age = reasons, age

    def _age(self) -> OverlayAge:
        """Return the worst age state of all overlays."""
        now = self.wall()
        found = [
            check_freshness(r.view.snapshot, r.routing.age, now).state for r in self.routes() if r.routing.age
        ]
        return max(found, key=list(OverlayAge).index, default=OverlayAge.OK)
