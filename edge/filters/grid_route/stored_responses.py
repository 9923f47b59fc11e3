"""Send Responses API requests that name a stored response or item to the provider that holds it."""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import msgspec

from edge.chain import WAIT, Exchange, Response, refuse
from edge.config.paths import normalise
from edge.filters.grid_route.balanced import start_failover
from edge.filters.grid_route.budget import exhausted_name, over_budget
from edge.filters.grid_route.models_endpoint import AllowedModels
from edge.filters.grid_route.response_id_rewriter import ResponseIdRewriter
from edge.filters.grid_route.response_owners import Ownership, ResponseOwners, record_of
from edge.filters.grid_route.state import RoutingState
from edge.filters.grid_route.stored_items import NamedItems, NotFound, resolve_items
from edge.filters.json_object import Members, encoded, read_members, read_value
from edge.routing.decision import Reason
from edge.routing.eligibility import open_to_existing, resident
from edge.routing.placement import Session
from edge.routing.sessions.moved_providers import ProviderMarks
from edge.routing.sessions.response_ids import (
    PREFIX,
    ResponseIdCodec,
    StoredResponse,
    cluster_tag,
    match_path,
    provider_tag,
)
from edge.routing.snapshot import Snapshot
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate
from praxis_frozen import Frozen

_PREVIOUS: Final = "previous_response_id"
_CACHE_OPTIONS, _COMPARED = "prompt_cache_options", "comparison_response_id"
_AFTER: Final = re.compile(rb"(?<=[?&]after=)[a-z]{1,16}_g1_[\w-]+")


@dataclass(slots=True)
class _Named(NamedItems):
    """The stored responses and items that a request refers to.

    `known` maps each provider's response ID to the ID as the client wrote it.
    """

    known: dict[str, str] = field(default_factory=dict)
    is_stored: bool = True


class StoredResponses(Frozen):
    """Routes grid_route's Responses API requests to the provider that holds the stored response.

    marks: follows a provider through edits of static candidates. It is None with an overlay, which also lacks
        the providers that are only down.
    """

    routing: RoutingState
    codec: ResponseIdCodec
    allow_provider_ids: bool | None
    marks: ProviderMarks | None = None
    owners: ResponseOwners = field(default_factory=ResponseOwners)
    has_store: bool = False

    def handles(self, exchange: Exchange) -> bool:
        path = match_path(normalise(exchange.request.path))
        return path is not None and (path["id"] is not None or exchange.model is not None)

    def check_owner(self, exchange: Exchange, go_on: Callable[[], Response | None]) -> Response | None:
        """Refuse a request that names another tenant's response, and otherwise return what *go_on* does.

        The result is WAIT while the owner is looked up.
        """
        if exchange.tenant is not None:
            for written in _named_responses(exchange):
                go_on = partial(self._check_one, exchange, written, go_on)
        return go_on()

    def _check_one(
        self, exchange: Exchange, written: str, go_on: Callable[[], Response | None]
    ) -> Response | None:
        tenant = exchange.tenant or ""
        stored = self.codec.decode(written, tenant)

        def act_on(ownership: Ownership) -> Response | None:
            if ownership is Ownership.FOREIGN:
                return _not_found(exchange)
            # An ID that is sealed for this tenant keeps working, so that an outage ends no conversation.
            if ownership is Ownership.UNREADABLE and stored is None and not written.startswith(PREFIX):
                why = "The owner of this response cannot be checked. Try again later."
                return refuse(exchange, 503, "response_unavailable", why, retry_after_s=1)
            return go_on()

        record = record_of(written if stored is None else stored.id, tenant)
        known = self.owners.check(record, lambda ownership: exchange.resume(partial(act_on, ownership)))
        return WAIT if known is None else act_on(known)

    def route(
        self, exchange: Exchange, snapshot: Snapshot, session: Session | None
    ) -> Response | Reason | None:
        """Route a Responses API request, to the provider that holds the stored response if it names one.

        The gateway's IDs in the request are replaced with the provider's, and the reverse is set up for the
        response. Returns None if the request was routed, or else an error response or the reason why it was
        not.
        """
        named, tenant = _Named(), exchange.tenant or ""
        try:
            if not self._resolve_path(exchange, named):
                self._resolve_body(exchange, named)
        except NotFound:
            return _not_found(exchange)
        except ValueError, RecursionError:
            why = f"The body must be a JSON object, with '{_PREVIOUS}' as a string in exactly this spelling."
            return refuse(exchange, 400, "invalid_body", why, param=_PREVIOUS)
        named.required = [self._follow(each) for each in named.required]
        named.preferred = [self._follow(each) for each in named.preferred[-1:]]
        if len({each.provider for each in named.required}) > 1:
            why = "The request names items of several providers. Send their content instead."
            return refuse(exchange, 400, "invalid_body", why, param="input")
        stored = named.required[0] if named.required else None
        # `exchange.model` stays None for a request by ID, or each poll would count the tokens again.
        model = exchange.model or (stored.model if stored else "")
        if exchange.allowed_models is not None and model not in AllowedModels(exchange.allowed_models):
            return Reason.FORBIDDEN
        failover = start_failover(self.routing, exchange, model, snapshot, session)

        def issued(own_id: str) -> StoredResponse:
            holder = failover.candidate
            marks = () if self.marks is None else self.marks.marks_for(holder, self._candidates(model))
            return StoredResponse(provider_tag(holder), own_id, model, marks)

        def public_id(own_id: str) -> str:
            return named.known.get(own_id) or self._issue(issued(own_id), exchange, is_stored=named.is_stored)

        def public_item_id(own_id: str) -> str:
            return self.codec.encode_item(issued(own_id), tenant)

        # Unstored reasoning comes back encrypted, and its ID must then say which provider can read it.
        marks_items = named.is_stored or len(self._candidates(model)) > 1
        exchange.rewriter = ResponseIdRewriter(public_id, public_item_id if marks_items else None)
        if stored is None and named.preferred and self._holder(snapshot, named.preferred[-1], model):
            stored = named.preferred[-1]
        if stored is None:
            return failover.begin()
        if not self.routing.serves(snapshot):
            return Reason.EXPIRED
        holder = self._holder(snapshot, stored, model)
        if holder is None:
            return self._without_holder(exchange, snapshot, stored, model)
        # A pinned request goes even to a full server. With only one, it can take its turn in the queue.
        if self.marks is not None and exchange.model is not None and len(self._candidates(model)) == 1:
            return failover.begin()
        failover.pin(holder)
        return None

    def _issue(self, stored: StoredResponse, exchange: Exchange, *, is_stored: bool) -> str:
        """Return the gateway's ID for a provider's, and record the owner of a response that is created."""
        if exchange.tenant is not None and exchange.model is not None and is_stored:
            self.owners.add(record_of(stored.id, exchange.tenant))
        return self.codec.encode(stored, exchange.tenant or "")

    def _follow(self, stored: StoredResponse) -> StoredResponse:
        return stored if self.marks is None else self.marks.follow(stored, self._candidates(stored.model))

    def _candidates(self, model: str) -> tuple[Candidate, ...]:
        """Return all of the model's candidates, whichever of them a tenant may use."""
        snapshot = self.routing.view.snapshot
        route = None if snapshot is None else snapshot.routes.get((INFERENCE_MODEL, model))
        return () if route is None else route.candidates

    def _without_holder(
        self, exchange: Exchange, snapshot: Snapshot, stored: StoredResponse, model: str
    ) -> Response:
        """Return the error for a request whose stored response is at a provider that cannot take it.

        The error is 429 if the tenant's budget rules that provider out. It is 400 if the provider is
        available for the stored response's model but not for *model*, 404 if the static candidates no longer
        have it, and otherwise 503.
        """
        if exhausted_name(exchange, snapshot):
            with_paid = self.routing.snapshot_for(exchange, model)
            if with_paid is not None and self._holder(with_paid, stored, model) is not None:
                return over_budget(exchange, snapshot)
        if self._holder(snapshot, stored, stored.model) is not None:
            why = "The provider that holds the previous response or item does not serve this model."
            return refuse(exchange, 400, "model_not_at_provider", why, param="model")
        configured = (*self._candidates(stored.model), *self._candidates(model))
        if self.marks is not None and stored.provider not in map(provider_tag, configured):
            why = "The server of this response or item is no longer configured. Send its content instead."
            return refuse(exchange, 404, "response_not_found", why)
        why = "The provider that holds this response or item is unavailable. Try again later."
        return refuse(exchange, 503, "response_unavailable", why, retry_after_s=1)

    def _resolve_path(self, exchange: Exchange, named: _Named) -> bool:
        """Replace the gateway's IDs in the request's URL with the provider's own.

        Returns False if the path names no response.
        """
        request = exchange.request
        path = match_path(normalise(request.path))
        if path is None or path["id"] is None:
            return False
        if not request.path.startswith(path["base"]):  # never forward decoded bytes
            raise NotFound

        def own_item_id(found: re.Match[bytes]) -> bytes:
            item = self.codec.decode_item(found[0].decode(), exchange.tenant or "")
            if item is None:
                raise NotFound
            return item.id.encode()

        own_id = self._decode(path["id"].decode(), exchange, named)
        query = _AFTER.sub(own_item_id, request.target[len(request.path) :])
        request.set_target(path["base"] + b"/" + own_id.encode() + (path["action"] or b"") + query)
        return True

    def _resolve_body(self, exchange: Exchange, named: _Named) -> None:
        """Replace the gateway's response and item IDs in the request body with the provider's own.

        They are recorded in *named*. Encoding the body again drops duplicate keys.
        """
        members = read_members(exchange.request.body)
        self._resolve_id(members, _PREVIOUS, exchange, named)
        options = _cache_options(members)
        if _COMPARED in options:
            self._resolve_id(options, _COMPARED, exchange, named)
            members[_CACHE_OPTIONS] = msgspec.Raw(msgspec.json.encode(options))
        named.is_stored = bytes(members.get("store", b"")) != b"false"
        decode = partial(self.codec.decode_item, tenant=exchange.tenant or "")
        checks_all = exchange.tenant is not None and not self.allow_provider_ids  # items have no records
        has_items = resolve_items(members, decode, named, checks_all=checks_all)
        if has_items or _PREVIOUS in members or options:
            exchange.request.body = msgspec.json.encode(members)

    def _resolve_id(self, members: Members, name: str, exchange: Exchange, named: _Named) -> None:
        written = read_value(members, name)
        if not isinstance(written, str | None):
            raise ValueError(name)
        # A grid's edges learn who owns a response only through a store.
        knows_owner = exchange.tenant is None or self.has_store or self.marks is not None
        allows_raw = knows_owner if self.allow_provider_ids is None else self.allow_provider_ids
        if written and allows_raw and not written.startswith(PREFIX):
            named.known[written] = written  # its owner is unknown, so no ID is issued for it
        elif written:
            members[name] = encoded(self._decode(written, exchange, named))

    def _decode(self, public_id: str, exchange: Exchange, named: _Named) -> str:
        """Decode a public response ID to the provider's own ID. Raises NotFound.

        The pair is recorded in *named*, so that the client gets the same public ID back.
        """
        stored = self.codec.decode(public_id, exchange.tenant or "")
        if stored is None:
            raise NotFound
        named.known[stored.id] = public_id
        named.required.append(stored)
        return stored.id

    def _holder(self, snapshot: Snapshot, stored: StoredResponse, model: str) -> Candidate | None:
        """Return the usable candidate for *model* at the provider that holds *stored*, or None."""
        route = snapshot.routes.get((INFERENCE_MODEL, model))
        allowed = resident(route.candidates if route else (), self.routing.rules.policy.sites)
        candidates = open_to_existing(allowed)
        for each in candidates:
            if provider_tag(each) == stored.provider:
                return each
        # An ID from before a paid API got its own cluster names the site's cluster. So do the IDs of the
        # site's own server, which must not go to the API while that server is down.
        for each in candidates:
            former = each.former_cluster
            has_own_server = (model, former, False) in snapshot.overlay.unavailable_routes
            if former and not has_own_server and cluster_tag(each.site, former) == stored.provider:
                return each
        return None


def _cache_options(members: Members) -> Members:
    text = bytes(members.get(_CACHE_OPTIONS, b""))
    return read_members(text) if text.startswith(b"{") else {}


def _named_responses(exchange: Exchange) -> list[str]:
    """Return the response IDs in the request's path or body, as written. `route` refuses a bad body."""
    path = match_path(normalise(exchange.request.path))
    if path is not None and path["id"] is not None:
        return [path["id"].decode()]
    try:
        members = read_members(exchange.request.body)
        found = (read_value(members, _PREVIOUS), read_value(_cache_options(members), _COMPARED))
    except ValueError, RecursionError:
        return []
    return [each for each in found if isinstance(each, str) and each]


def _not_found(exchange: Exchange) -> Response:
    return refuse(exchange, 404, "response_not_found", "No response or item with this ID was found.")
