"""Route an edge's request to a provider gateway's backend, by network, candidate, model and path.

All four must match exactly. An unknown candidate gets 403, as does a site that the provider's access policy
does not select. An unknown model or path gets 404. Routing headers and the caller's credential are stripped.
The backend sees the provider's attribution headers and the token from `credential_inject`. A paid API gets
only the headers that `edge.filters.hop_headers` allows.

A request may state a concurrency limit in `x-ai-routing-ceiling`. It gets 429 if the backend already has that
many requests in flight from all edges together.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar, Final
from urllib.parse import quote

from edge.billing import SENT_MODEL
from edge.chain import Exchange, Reply, Request, Response, Traits, refuse
from edge.filters.context import FilterContext, GeneratedRouting
from edge.filters.hop_headers import (
    BACKEND,
    BILLS_WHOLE,
    FROZEN,
    HAS_ALTERNATIVE,
    KEEP,
    NAME_BACKEND,
    drop_client_headers,
)
from edge.filters.path_aliases import replace_alias
from edge.filters.provider_route.access import AllowedCallers, restricted_backends
from edge.filters.provider_route.options import CredentialRef, Options
from edge.filters.provider_route.spending import BackendBills
from edge.filters.provider_route.tool_list import ToolListFilter
from edge.filters.secret_reader import FilterConfigError
from edge.filters.shared_load import load_of
from edge.money import spending_refusal
from edge.routing.balancing.load import ActiveAttempt, Load
from edge.routing.sessions.response_ids import match_path
from edge.wire.faults import Cause
from grid.contract.names import MCP_TOOL

_STRIPPED: Final = (b"x-ai-routing-", b"x-ai-provider-", b"x-grid-peer-")
_CANDIDATE, _REQUEST_ID = b"x-ai-routing-candidate", b"x-ai-routing-request-id"
_REVISION: Final = b"x-ai-routing-revision"
_GRID: Final = b"x-ai-routing-grid"
_CEILING: Final = b"x-ai-routing-ceiling"
_FULL: Final = ((b"x-ai-provider-full", b"1"),)
_MCP_PATHS: Final = frozenset((b"/mcp",))
_MCP_DISCOVERY: Final = ("initialize", "notifications/initialized", "tools/list")
_UNSENT: Final = b"x-ai-provider-unsent"
# Depending on the overlay format, a revision is a counter or a digest with an optional algorithm.
_IS_REVISION: Final = re.compile(rb"[0-9]{1,20}|(?:sha256:)?[0-9a-f]{64}").fullmatch
_IS_CEILING: Final = re.compile(rb"[1-9][0-9]{0,6}").fullmatch
_IS_REQUEST_ID: Final = re.compile(rb"[\x21-\x7e]{1,128}").fullmatch


@dataclass(frozen=True, slots=True)
class BackendRoute:
    """The allowed paths, backend cluster and credential reference for one model."""

    paths: frozenset[bytes]
    cluster: str
    credential: str | None
    base_path: bytes = b""


Routes = dict[str, dict[bytes | None, dict[str, BackendRoute]]]
"""A provider gateway's backend routes, by candidate's stable ID, then Grid network ID, then model.

The network ID b"" is for requests from edges that send none, and None is for routes that serve any network.
"""


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(
        reads=frozenset({"identity", "model"}),
        writes=frozenset({"candidate", "cluster", "credential"}),
        guard="peer_identity_trust",
        needs_client_certificate=True,
    )


@dataclass(frozen=True, slots=True)
class ProviderRoute(_FilterMetadata):
    """The `provider_route` filter, which maps the candidate that an edge chose to a local backend.

    `generated` has the routes from the topology files. `routes` has those, plus the hand-written routes from
    the filter's options.
    """

    provider_id: bytes
    routes: Routes
    emits_attribution: bool
    load: Load
    restricted: dict[str, AllowedCallers]
    generated: Routes
    bills: BackendBills

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> ProviderRoute:
        """Build the filter. Raises FilterConfigError for an undefined cluster."""
        if not options.routes and context.topology is None:
            raise FilterConfigError("is required unless the gateway has a topology", "routes")
        generated = _generated_routes(options, context.topology) if context.topology else {}
        routes = dict(generated)
        for written_id in {given.stable_id for given in options.routes}:
            routes[written_id] = {
                grid: dict(served) for grid, served in generated.get(written_id, {}).items()
            }
        for at, given in enumerate(options.routes):
            if not context.may_have_cluster(given.cluster):
                raise FilterConfigError(f"no cluster {given.cluster!r}", "routes", at, "cluster")
            paths = frozenset(path.encode() for path in given.paths)
            route = BackendRoute(paths, given.cluster, _reference(given.credential))
            by_grid = routes[given.stable_id]
            by_grid.setdefault(None, {})
            for served in by_grid.values():
                served[given.model] = route
        restricted = restricted_backends(context.topology) if context.topology else {}
        return cls(
            options.provider_id.encode(),
            routes,
            options.emit_demo_attribution,
            load_of(context),
            restricted,
            generated,
            BackendBills(context),
        )

    def on_body(self, exchange: Exchange) -> Response | None:
        if exchange.next_upstream is not None:
            exchange.clear_route()
        fields = exchange.request.fields
        candidate, grid, request_id, revision, ceiling = (
            fields.get(name, b"") for name in (_CANDIDATE, _GRID, _REQUEST_ID, _REVISION, _CEILING)
        )
        kept_by_edge = fields.get(KEEP)
        exchange.is_relayed = True
        exchange.names_backend = NAME_BACKEND in fields
        exchange.finds_alternative = _edge_has_alternative if HAS_ALTERNATIVE in fields else None
        route_id = candidate.decode("latin-1")
        for name in [name for name in fields if name.startswith(_STRIPPED)]:
            del fields[name]
        fields.pop(b"authorization", None)
        if not _IS_REQUEST_ID(request_id) or not _IS_REVISION(revision):
            return refuse(exchange, 403, "routing_context_required")
        served = _served(self.routes, route_id, grid)
        if served is None:
            return refuse(exchange, 403, "candidate_not_served")
        wanted = exchange.model if exchange.mcp is None else exchange.mcp.tool
        if wanted is None:
            if exchange.mcp is not None and exchange.mcp.method in _MCP_DISCOVERY:
                route = self._discovery_route(exchange, served, grid, exchange.mcp.method)
            else:
                route = _stored_response_route(served, exchange.request)
            if route is None:
                return refuse(exchange, 400, "model_required", "'model' is required.", param="model")
        else:
            route = served.get(wanted)
            if route is None or not _fits_path(exchange.request, route):
                return refuse(exchange, 404, "no_route")
        refusal = self._guard(exchange, route.cluster)
        if refusal is not None:
            return refusal
        exchange.candidate, exchange.cluster = route_id, route.cluster
        backend = self.load.backend(route.cluster)
        if _IS_CEILING(ceiling) and self.load.in_flight(backend) >= int(ceiling):
            return refuse(exchange, 429, "backend_full", retry_after_s=1, fields=_FULL)
        exchange.active_attempt = ActiveAttempt(self.load, backend, exchange.started_at, is_stream=False)
        exchange.credential = route.credential
        if route.base_path:
            exchange.request.set_target(route.base_path + exchange.request.target)
        fields[b"x-ai-provider-request-id"] = request_id
        fields[b"x-ai-provider-attribution"] = self.provider_id
        fields[b"x-ai-provider-routing-revision"] = revision
        if kept_by_edge is not None and route_id in self.generated:
            drop_client_headers(exchange, kept_by_edge.split(b","))
        return None

    def _guard(self, exchange: Exchange, cluster: str) -> Response | None:
        """Refuse a site that the backend does not admit, or a request that would escape the backend's cap."""
        callers = self.restricted.get(cluster)
        if callers is not None and not callers.admits(exchange.identity, exchange.peer.certificate):
            return refuse(exchange, 403, "site_not_allowed")
        return self.bills.refuse_unenforced(exchange, cluster) if cluster in self.bills.capped else None

    def _discovery_route(
        self, exchange: Exchange, served: dict[str, BackendRoute], grid: bytes, method: str
    ) -> BackendRoute | None:
        """Return the route for an MCP discovery request, such as `initialize`; None if no path matches.

        For `tools/list`, the response is cut down to the tools that this gateway routes to that server.
        """
        path = exchange.request.path
        routes = [route for route in served.values() if path in route.paths]
        if routes and method == "tools/list":
            names: set[str] = set()
            for by_grid in self.routes.values():
                for name, route in (by_grid.get(grid) or by_grid.get(None) or {}).items():
                    if route == routes[0]:
                        names.add(name)
            exchange.rewriter = ToolListFilter(names)
        return routes[0] if routes else None

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Mark a response to a request that never reached the backend, so that the edge fails over.

        The mark is the header `x-ai-provider-unsent`, and a failure to connect also becomes a 503. A
        backend's own copy of that header is removed, and errors in the request itself are not marked. This
        also marks the error for a frozen backend, and adds the headers that name the backend and this
        gateway, if they were asked for.
        """
        reply.remove(_UNSENT)
        reply.remove(FROZEN)
        reply.remove(BILLS_WHOLE)
        reply.remove(spending_refusal.HEADER)
        if reply.local and exchange.spending_stop is not None:
            reply.set(spending_refusal.HEADER, spending_refusal.write_refusal(exchange.spending_stop))
        reply.remove(SENT_MODEL)
        if sent := self.bills.name_to_report(exchange):
            reply.set(SENT_MODEL, quote(sent).encode())
        if self.bills.bills_whole(exchange):
            reply.set(BILLS_WHOLE, b"1")
        if exchange.fault is not None and exchange.fault.cause is Cause.FROZEN:
            reply.set(FROZEN, b"1")
        if exchange.unsent or (reply.local and reply.status == 503 and exchange.fault is None):
            reply.status = exchange.status = 503
            reply.set(_UNSENT, b"1")
            reply.set(b"retry-after", b"1")
        elif reply.local and exchange.fault is None and reply.status in (403, 429, 500):
            reply.set(_UNSENT, b"1")
        if exchange.names_backend and exchange.cluster is not None:
            reply.set(BACKEND, quote(exchange.cluster.removeprefix("backend-")).encode())
        if self.emits_attribution:
            reply.set(b"x-ai-demo-provider-gateway", self.provider_id)


def _fits_path(request: Request, route: BackendRoute) -> bool:
    """Return whether *route* allows the request's path. An alias that it does not list is replaced first."""
    if request.path not in route.paths:
        replace_alias(request)
    return request.path in route.paths


def _edge_has_alternative(_: Exchange) -> bool:
    """Return True: only the edge knows the other candidates, and it said so when it sent the request."""
    return True


def _served(routes: Routes, route_id: str, grid: bytes) -> dict[str, BackendRoute] | None:
    """Return the backend routes, by model, for the candidate *route_id* and the Grid network *grid*.

    Routes for any network are the fallback. Returns None if there are none.
    """
    by_grid = routes.get(route_id)
    return None if by_grid is None else by_grid.get(grid) or by_grid.get(None)


def _generated_routes(options: Options, generated: GeneratedRouting) -> Routes:
    """Build the backend routes from the topology files, keyed so that each Grid network sees its own.

    Within a network, the first file wins. A route is left out if several networks claim the same candidate ID
    and network ID. A topology without a network ID can serve any network.
    """
    paths = frozenset(path.encode() for path in options.topology_paths)
    found: Routes = {}
    networks: dict[tuple[str, bytes | None], set[str]] = {}
    for topology in generated.topologies:
        grid_id = topology.grid_id or topology.network
        for route in topology.routes:
            candidate = route.candidate_id.removeprefix(f"{grid_id}/")
            grids: list[bytes | None] = [quote(grid_id).encode()]
            if candidate == route.candidate_id:
                # An edge with a flat overlay names no network, and a topology without a grid ID serves any.
                grids.append(b"" if topology.grid_id else None)
            backend = generated.upstreams.get(route.cluster)
            for grid in grids:
                networks.setdefault((candidate, grid), set()).add(topology.network)
                if backend and not backend.provider_hop:
                    allowed = _MCP_PATHS if route.kind == MCP_TOOL else paths
                    served = BackendRoute(allowed, route.cluster, None, backend.base_path.encode())
                    found.setdefault(candidate, {}).setdefault(grid, {route.model: served})
    for (candidate, grid), claimants in networks.items():
        if len(claimants) > 1:
            found.get(candidate, {}).pop(grid, None)
    return found


def _reference(credential: CredentialRef | None) -> str | None:
    if credential is None:
        return None
    secret = credential.secretRef
    return f"{secret.namespace}/{secret.name}/{secret.key}"


def _stored_response_route(served: Mapping[str, BackendRoute], request: Request) -> BackendRoute | None:
    """Return the backend route for a bodiless request such as `GET /v1/responses/ID`, or None.

    Such a request names no model, so it takes the first route that allows the Responses API's path.
    """
    path = match_path(request.path)
    if path is None or path["id"] is None or request.body:
        return None
    return next((route for route in served.values() if path["base"] in route.paths), None)
