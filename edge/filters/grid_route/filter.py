"""Route a request to a provider by the overlay and session affinity.

`edge.routing` makes the decision. This filter supplies its inputs, turns refusals into responses, and serves
`GET /v1/models` from the same snapshot. The overlay file is read at build time and by `edge.overlay_reload`,
never during a request.
"""

import asyncio
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final
from urllib.parse import unquote_to_bytes

from edge.chain import WAIT, Chain, Exchange, Reply, Response, Traits, refuse
from edge.filters.context import FilterContext
from edge.filters.failure_policy import discourage_long_retry
from edge.filters.grid_route.assembly import (
    build_balancing,
    build_state,
    context_lengths,
    share_bindings,
    vendor_clusters,
)
from edge.filters.grid_route.balanced import start_failover
from edge.filters.grid_route.budget import over_budget, within_budget
from edge.filters.grid_route.directed_probe import route_probe
from edge.filters.grid_route.in_force import move_to_current_config
from edge.filters.grid_route.mcp_catalog import ToolCatalog
from edge.filters.grid_route.mcp_endpoint import McpEndpoint
from edge.filters.grid_route.models_endpoint import AllowedModels, list_response, model_response
from edge.filters.grid_route.options import AffinityOptions, Options, StoredResponseOptions
from edge.filters.grid_route.refusals import refusal
from edge.filters.grid_route.response_owners import ResponseOwners
from edge.filters.grid_route.route_headers import name_route
from edge.filters.grid_route.shared_bindings import SharedBindings
from edge.filters.grid_route.sources import overlay_file, static_snapshot
from edge.filters.grid_route.state import RoutingState
from edge.filters.grid_route.stored_responses import StoredResponses
from edge.filters.grid_route.targets import RouteTarget
from edge.filters.model_field import replace_model_or_refuse
from edge.filters.secret_reader import FilterConfigError
from edge.overlay_reload import OverlayFile
from edge.routing.coverage import routable
from edge.routing.decision import Reason
from edge.routing.health.first_check import awaits_first_check
from edge.routing.overlay_store import OverlayStore, OverlayView
from edge.routing.placement import Session
from edge.routing.restrictions import Restrictions
from edge.routing.sessions.affinity import InvalidSessionId, read_session
from edge.routing.sessions.moved_providers import ProviderMarks
from edge.routing.sessions.response_ids import ResponseIdCodec
from edge.routing.snapshot import Snapshot
from grid.contract.names import INFERENCE_MODEL, MCP_TOOL
from grid.contract.probe_ticket import HEADER as PROBE_HEADER

_STRIPPED: Final = (b"x-ai-routing-", b"x-grid-peer-")
_CHAT: Final = b"/v1/chat/completions"  # the busiest path skips the Responses API check
_MODELS: Final = b"/v1/models"
_CACHE_SIZE: Final = 1024
_MAX_NAME: Final = 64  # bytes
_LOOK_AGAIN_S: Final = 0.1


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True, repr=False)
class GridRoute(_FilterMetadata):
    """The grid_route filter.

    file: the overlay file; None with static candidates.
    affinity: the session affinity options; None when affinity is disabled.
    header: the lower-case session header name.
    safe_names: cache of header names that need no stripping.
    """

    options: Options
    file: OverlayFile | None
    view: OverlayView
    routing: RoutingState
    affinity: AffinityOptions | None
    header: bytes
    traits: Traits
    tools: McpEndpoint
    responses: StoredResponses | None = None
    restrictions: Restrictions | None = None
    lengths: dict[str, int] = field(default_factory=dict)
    safe_names: set[bytes] = field(default_factory=set)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> GridRoute:
        """Build the filter. Raises FilterConfigError for a bad overlay, secret or cluster name."""
        affinity = options.enabled_affinity
        for at, name in enumerate(options.provider_hop_clusters):
            if not context.may_have_cluster(name):
                raise FilterConfigError(f"no cluster {name!r}", "provider_hop_clusters", at)
        for at, name in enumerate(options.retry_when_busy):
            if not context.may_have_cluster(name):
                raise FilterConfigError(f"no cluster {name!r}", "retry_when_busy", at)
        file = overlay_file(options, context)
        view = (
            file.view(context.clusters, context.topology.sites() if context.topology else None)
            if file
            else OverlayView(context.clusters, static_snapshot(options, context))
        )
        needs_tenant = (
            options.tenant_regions or options.tenant_external_egress or (affinity and affinity.secret_file)
        )
        traits = Traits(
            reads=frozenset({"model", "tenant"} if needs_tenant else {"model"}),
            writes=frozenset({"cluster", "candidate", "session", "decision", "credential"}),
        )
        header = affinity.session_header.lower().encode() if affinity else b""
        restrictions = options.restrictions(context.inherited, vendor_clusters(options, context))
        routing = build_state(options, view, file.accepted if file else OverlayStore(), restrictions, context)
        if affinity and affinity.is_shared(has_store=context.store is not None):
            routing.shared = share_bindings(routing, context)
        if options.spread == "least_request":
            routing.balancing = build_balancing(options, context)
            routing.outliers.probing.load = routing.balancing.load
        stored, responses = options.stored_responses or StoredResponseOptions(), None
        has_secret = affinity is not None and bool(affinity.secret_file)
        if stored.enabled and (has_secret or options.stored_responses is not None):
            codec = ResponseIdCodec(routing.rules.secrets)
            marks = ProviderMarks(stored.lasting_names) if file is None else None
            owners = context.state.get_or_create("responses", ResponseOwners, ResponseOwners)
            responses = StoredResponses(
                routing, codec, stored.allow_provider_ids, marks, owners, context.store is not None
            )
        catalog = context.state.get_or_create(
            context.filter_id, ToolCatalog, partial(ToolCatalog, context.now)
        )
        tools = McpEndpoint(routing, catalog)
        lengths = context_lengths(options, context)
        return cls(
            options, file, view, routing, affinity, header, traits, tools, responses, restrictions, lengths
        )

    def on_body(self, exchange: Exchange) -> Response | None:
        if exchange.next_upstream is not None:
            exchange.clear_route()
        fields = exchange.request.fields
        if not self.safe_names.issuperset(fields):
            self._strip(fields)
        fields.pop(b"authorization", None)
        session = None
        if self.affinity is not None:
            try:
                session = self._session(exchange, self.affinity)
            except InvalidSessionId as bad:
                header = self.affinity.session_header
                return refuse(exchange, 400, "invalid_session", f"The header {header} {bad}.", param=header)
        responses = self.responses
        if exchange.request.path != _CHAT and responses is not None and responses.handles(exchange):
            return responses.check_owner(exchange, partial(self._find_session, exchange, session))
        return self._find_session(exchange, session)

    def _find_session(self, exchange: Exchange, session: Session | None) -> Response | None:
        shared = self.routing.shared
        if shared is not None and session is not None and self._asks_store(exchange, shared, session):
            return WAIT
        return self._route(exchange, session)

    def _asks_store(self, exchange: Exchange, shared: SharedBindings, session: Session) -> bool:
        """Start looking up the session's binding in the store if it is not known locally.

        Returns whether a lookup was started. Routing continues when it ends.
        """
        mcp = exchange.mcp
        kind, name = (INFERENCE_MODEL, exchange.model) if mcp is None else (MCP_TOOL, mcp.tool)
        keys = None if name is None else shared.missing_keys(session, kind, name)
        if keys is not None:
            shared.look_up(keys, partial(exchange.resume, partial(self._route, exchange, session)))
        return keys is not None

    def _route(self, exchange: Exchange, session: Session | None) -> Response | None:
        # The configuration can be reloaded while a request uploads its body or waits for the store.
        if exchange.configuration.is_retired:
            return self._hand_over(exchange, session)
        snapshot = self.view.snapshot
        if snapshot is None:
            return refuse(exchange, 503, "no_overlay", "No routes are loaded yet.", retry_after_s=1)
        if self.restrictions is not None:
            model = exchange.model
            snapshot = self.restrictions.snapshot_for(snapshot, exchange.tenant, model, exchange.key_tenant)
            # Each attempt rewrites the body, so reject one that cannot be rewritten before the first.
            if model is not None and model in self.restrictions.logical_models:
                invalid = replace_model_or_refuse(exchange, model)
                if invalid is not None:
                    return invalid
        if snapshot.overlay.exhausted_tenants:
            affordable = within_budget(exchange, snapshot, exchange.model or "")
            if affordable is None:
                return over_budget(exchange, snapshot)
            snapshot = affordable
        if snapshot.overlay.unchecked_models and self._awaits_first_check(exchange, snapshot):
            route_again = partial(self._route, exchange, session)
            asyncio.get_running_loop().call_later(_LOOK_AGAIN_S, exchange.resume, route_again)
            return WAIT
        return self._route_by(snapshot, exchange, session)

    def _awaits_first_check(self, exchange: Exchange, snapshot: Snapshot) -> bool:
        route = snapshot.routes.get((INFERENCE_MODEL, exchange.model or ""))
        if route is None or PROBE_HEADER in exchange.request.fields:
            return False
        return awaits_first_check(route, self.routing.overlays.unchecked_at, self.routing.wall())

    def _route_by(self, snapshot: Snapshot, exchange: Exchange, session: Session | None) -> Response | None:
        """Route the request by its kind: MCP, stored response, probe, model listing or inference.

        Returns None if it was routed, or else a response or WAIT. *snapshot* contains only the candidates
        that the tenant may use.
        """
        ticket = exchange.request.fields.pop(PROBE_HEADER, None)
        if exchange.mcp is not None:
            return self.tools.route(exchange, exchange.mcp, snapshot, session)
        responses = self.responses
        if exchange.request.path != _CHAT and responses is not None and responses.handles(exchange):
            outcome = responses.route(exchange, snapshot, session)
            if isinstance(outcome, Reason):
                return refusal(exchange, self._classify(outcome, exchange.model or ""))
            return outcome
        if ticket is not None:
            return route_probe(self.routing, self.affinity, exchange, snapshot, ticket)
        if exchange.model is None:
            return self._without_model(exchange, snapshot)
        reason = start_failover(self.routing, exchange, exchange.model, snapshot, session).begin()
        return None if reason is None else refusal(exchange, self._classify(reason, exchange.model))

    def _hand_over(self, exchange: Exchange, session: Session | None) -> Response | None:
        """After a reload, pass the request to the current configuration's grid_route filter."""
        routing = move_to_current_config(exchange, self.routing)
        if isinstance(routing, Response):
            return routing
        chain = exchange.configuration
        for step in chain.steps if isinstance(chain, Chain) else ():
            successor = step.filter
            if isinstance(successor, GridRoute) and successor.routing is routing:
                return successor._route(exchange, session if successor.affinity else None)
        return refuse(exchange, 503, "configuration_changed", retry_after_s=1)

    def on_stream(self, exchange: Exchange) -> None:
        self.routing.outliers.on_first_event(exchange)

    def on_write_off(self, exchange: Exchange) -> None:
        self.routing.outliers.on_write_off(exchange)

    def on_end(self, exchange: Exchange) -> None:
        self.routing.outliers.on_end(exchange)

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Record the response for server health, and adjust its route and retry headers.

        If no provider was reached, the response becomes a 503 that asks the client to retry, unless a
        spending limit ruled out a candidate.
        """
        self.routing.outliers.on_reply(exchange, reply)
        if self.options.route_headers:
            name_route(exchange, reply)
        if reply.status in (429, 503) and not reply.local:
            discourage_long_retry(reply, self.routing.wall())
        if exchange.unsent and reply.local and exchange.spending_stop is None:
            reply.status = exchange.status = 503
            reply.set(b"retry-after", b"1")

    def find_target(self, model: str, stable_id: str) -> RouteTarget | None:
        """Return the route target to which a health probe for one candidate of *model* is sent.

        Returns None if the candidate *stable_id* has left the overlay, or admits no requests.
        """
        snapshot = self.view.snapshot
        if snapshot is None:
            return None
        route = snapshot.routes.get((INFERENCE_MODEL, model))
        held = None if route is None else route.choices.held.get(stable_id)
        if held is None or held.candidate is None:
            return None
        return self.routing.target(snapshot, held.candidate)

    @property
    def watched_file(self) -> OverlayFile | None:
        """The overlay file to watch; None with static candidates or with reload disabled."""
        reload = self.options.reload
        return None if reload is not None and not reload.enabled else self.file

    @property
    def debounce_ms(self) -> int:
        return self.options.debounce_ms

    def _classify(self, reason: Reason, model: str) -> Reason:
        """Return why routing failed, changing "unknown model" to "closed" for a model that should exist.

        Such a model is in `required_models`, or was in the routing overlay recently. The client then gets a
        503, which it retries, instead of a 404. Any other *reason* is returned unchanged.
        """
        if reason is not Reason.UNKNOWN:
            return reason
        was_offered = self.file is not None and self.file.accepted.was_offered(model, self.routing.wall())
        return Reason.CLOSED if was_offered or model in self.options.required_models else reason

    def _strip(self, fields: dict[bytes, bytes]) -> None:
        """Remove routing headers supplied by the client."""
        for name in tuple(fields):
            if name.startswith(_STRIPPED):
                del fields[name]
            elif len(self.safe_names) < _CACHE_SIZE and len(name) <= _MAX_NAME:
                self.safe_names.add(name)

    def _session(self, exchange: Exchange, affinity: AffinityOptions) -> Session | None:
        """Remove the session header from the request, and return the session that it names.

        Returns None without the header, or if affinity needs a tenant and the request has none. Raises
        InvalidSessionId.
        """
        request = exchange.request
        value = request.fields.pop(self.header, None)
        if value is None:
            return None
        max_bytes, tenant = affinity.max_session_id_bytes, exchange.tenant
        read_session(value, repeated=self.header in request.repeated, max_bytes=max_bytes)
        return None if tenant is None and affinity.secret_file else Session(tenant or "", value)

    def _without_model(self, exchange: Exchange, snapshot: Snapshot) -> Response:
        """Answer a request that names no model: serve `GET /v1/models`, and reject anything else.

        `GET /v1/models/NAME` is served too.
        """
        path = exchange.request.path
        if exchange.request.method not in (b"GET", b"HEAD"):
            return refuse(exchange, 400, "model_required", "'model' is required.", param="model")
        if path != _MODELS and not path.startswith(_MODELS + b"/"):
            return refuse(exchange, 404, "no_route")
        if not self.routing.serves(snapshot):
            return refusal(exchange, Reason.EXPIRED)
        granted = None if exchange.allowed_models is None else AllowedModels(exchange.allowed_models)
        names = routable(snapshot, granted, self.routing.rules.policy)
        if path == _MODELS:
            return list_response(names, self.lengths)
        name = unquote_to_bytes(path[len(_MODELS) + 1 :]).decode(errors="replace")
        if name not in names:
            return refusal(exchange, Reason.UNKNOWN)
        return model_response(name, self.lengths)
