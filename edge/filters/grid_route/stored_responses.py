"""Send Responses API requests that name a stored response to the provider that holds it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import msgspec

from edge.chain import Exchange, Response, refuse
from edge.config.paths import normalise
from edge.filters.grid_route.balanced import start_failover
from edge.filters.grid_route.models_endpoint import AllowedModels
from edge.filters.grid_route.response_id_rewriter import ResponseIdRewriter
from edge.filters.grid_route.state import RoutingState
from edge.filters.json_object import encoded, read_members, read_value
from edge.routing.decision import Reason
from edge.routing.gates import open_to_existing, resident
from edge.routing.placement import Session
from edge.routing.response_ids import PREFIX, ResponseIdCodec, StoredResponse, match_path, provider_tag
from edge.routing.snapshot import Snapshot
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate

_PREVIOUS: Final = "previous_response_id"


class _NotFound(Exception):
    """The ID was not issued to this tenant."""


@dataclass(frozen=True, slots=True)
class StoredResponses:
    """The Responses API part of grid_route."""

    routing: RoutingState
    codec: ResponseIdCodec
    allow_provider_ids: bool

    def handles(self, exchange: Exchange) -> bool:
        path = match_path(normalise(exchange.request.path))
        return path is not None and (path["id"] is not None or exchange.model is not None)

    def route(
        self, exchange: Exchange, snapshot: Snapshot, session: Session | None
    ) -> Response | Reason | None:
        """Choose the provider and arrange for its IDs to be rewritten, or return why that is impossible."""
        known: dict[str, str] = {}
        try:
            stored = self._resolve_path(exchange, known) or self._resolve_body(exchange, known)
        except _NotFound:
            return refuse(exchange, 404, "response_not_found", "No response with this ID was found.")
        except (ValueError, RecursionError):
            why = f"The body must be a JSON object, with '{_PREVIOUS}' as a string in exactly this spelling."
            return refuse(exchange, 400, "invalid_body", why, param=_PREVIOUS)
        # `exchange.model` stays None for a request by ID, or each poll would count the tokens again.
        model = exchange.model or (stored.model if stored else "")
        if exchange.allowed_models is not None and model not in AllowedModels(exchange.allowed_models):
            return Reason.FORBIDDEN
        failover = start_failover(self.routing, exchange, model, snapshot, session)

        def public_id(own_id: str) -> str:
            issued = StoredResponse(provider_tag(failover.candidate), own_id, model)
            return known.get(own_id) or self.codec.encode(issued, exchange.tenant or "")

        exchange.rewriter = ResponseIdRewriter(public_id)
        if stored is None:
            return failover.begin()
        if not self.routing.serves(snapshot):
            return Reason.EXPIRED
        holder = self._holder(snapshot, stored, model)
        if holder is not None:
            failover.pin(holder)
            return None
        if self._holder(snapshot, stored, stored.model) is not None:
            why = "The provider that holds the previous response does not serve this model."
            return refuse(exchange, 400, "model_not_at_provider", why, param="model")
        why = "The provider that holds this response is unavailable. Try again later."
        return refuse(exchange, 503, "response_unavailable", why, retry_after_s=1)

    def _resolve_path(self, exchange: Exchange, known: dict[str, str]) -> StoredResponse | None:
        """Put the provider's ID into a path that names a response."""
        request = exchange.request
        path = match_path(normalise(request.path))
        if path is None or path["id"] is None:
            return None
        if not request.path.startswith(path["base"]):  # never forward decoded bytes
            raise _NotFound
        stored = self._decode(path["id"].decode(), exchange, known)
        query = request.target[len(request.path) :]
        request.set_target(path["base"] + b"/" + stored.id.encode() + (path["action"] or b"") + query)
        return stored

    def _resolve_body(self, exchange: Exchange, known: dict[str, str]) -> StoredResponse | None:
        """Put the provider's ID into `previous_response_id`. Encoding the body again drops duplicate keys."""
        members = read_members(exchange.request.body)
        previous, stored = read_value(members, _PREVIOUS), None
        if not isinstance(previous, str | None):
            raise ValueError(_PREVIOUS)
        if previous and self.allow_provider_ids and not previous.startswith(PREFIX):
            known[previous] = previous  # its owner is unknown, so no ID is issued for it
        elif previous:
            stored = self._decode(previous, exchange, known)
            members[_PREVIOUS] = encoded(stored.id)
        if _PREVIOUS in members:
            exchange.request.body = msgspec.json.encode(members)
        return stored

    def _decode(self, public_id: str, exchange: Exchange, known: dict[str, str]) -> StoredResponse:
        """Decode an ID, and record it in *known* so that the client gets the same one back."""
        stored = self.codec.decode(public_id, exchange.tenant or "")
        if stored is None:
            raise _NotFound
        known[stored.id] = public_id
        return stored

    def _holder(self, snapshot: Snapshot, stored: StoredResponse, model: str) -> Candidate | None:
        route = snapshot.routes.get((INFERENCE_MODEL, model))
        allowed = resident(route.candidates if route else (), self.routing.rules.policy.sites)
        return next(
            (each for each in open_to_existing(allowed) if provider_tag(each) == stored.provider), None
        )
