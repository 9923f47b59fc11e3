"""The smallest request that makes a server run a model, built as a client's would be forwarded."""

from __future__ import annotations

import json
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, Protocol, runtime_checkable

from edge.chain import Chain, Exchange, Request
from edge.filters.grid_route.targets import RouteTarget
from edge.wire.handler import Peer
from edge.wire.pool import Cluster
from grid.contract.inference import INFERENCE_PATHS

NO_SUCH_PATH: Final = (404, 405, 501)
_LIMITS: Final = ("max_tokens", "max_output_tokens")
_ONE_TOKEN: Final = {"messages": [{"role": "user", "content": "hi"}], "max_tokens": 1}
_BODIES: Final[dict[bytes, dict[str, object]]] = {
    b"/chat/completions": _ONE_TOKEN,
    b"/completions": {"prompt": "hi", "max_tokens": 1},
    b"/messages": _ONE_TOKEN,
    b"/responses": {"input": "hi", "max_output_tokens": 16, "store": False},
    b"/embeddings": {"input": "hi"},
    b"/rerank": {"query": "hi", "documents": ["hi"]},
}
_FORWARDING_FILTERS: Final = ("headers", "credential_inject", "upstream_rewrite", "load_balancer")


class Input(Enum):
    """What a probe's body has beside the model."""

    NONE = auto()
    SMALLEST = auto()
    WITHOUT_LIMIT = auto()  # some models refuse `max_tokens`


@runtime_checkable
class _Router(Protocol):
    def find_target(self, model: str, stable_id: str) -> RouteTarget | None: ...


@dataclass(frozen=True, slots=True)
class ProbeTarget:
    """A model at a cluster, with the chain that forwards to it and the path that clients use."""

    chain: Chain
    stable_id: str
    cluster: str
    model: str
    path: bytes

    def find(self) -> RouteTarget | None:
        """Return how the chain forwards to the candidate; None if it no longer routes there."""
        for step in self.chain.steps:
            if isinstance(step.filter, _Router):
                found = step.filter.find_target(self.model, self.stable_id)
                if found is not None:
                    return found
        return None

    def is_behind_gateway(self) -> bool:
        found = self.find()
        return found is not None and found.is_hop


def all_routes(path: bytes) -> list[bytes]:
    """Return the inference routes beside *path*."""
    base = path.removesuffix(api_of(path))
    return [base + each.removeprefix("/v1").encode() for each in INFERENCE_PATHS]


def api_of(path: bytes) -> bytes:
    """Return the end of *path* that names its API; empty if there is no probe for that API."""
    for api in _BODIES:
        if path.endswith(api):
            return api
    return b""


def build_probe(
    target: ProbeTarget, path: bytes, now: Callable[[], float], given: Input
) -> tuple[Cluster, Request] | None:
    """Return the probe with the server's credential, path and model name; None if there is no such probe."""
    route_target = target.find()
    if route_target is None or (given is not Input.NONE and not api_of(path)):
        return None
    request = Request(path)
    request.method = b"POST"
    request.fields = {b"content-type": b"application/json", b"user-agent": b"praxis-edge-probe"}
    if target.path.endswith(b"/messages"):
        request.fields[b"anthropic-version"] = b"2023-06-01"
    members = {} if given is Input.NONE else _BODIES[api_of(path)]
    if given is Input.WITHOUT_LIMIT:
        members = {name: value for name, value in members.items() if name not in _LIMITS}
    request.body = json.dumps({"model": target.model, **members}).encode()
    if route_target.is_hop:
        route_target.address_hop(request.fields, str(uuid.uuid4()))
    exchange = Exchange(target.chain, request, Peer(""), now)
    exchange.cluster = target.cluster
    exchange.model = target.model
    exchange.credential = route_target.credential
    forwarding = Chain(step for step in target.chain.steps if step.name in _FORWARDING_FILTERS)
    for hook in (*forwarding.head, *forwarding.body):
        if hook(exchange) is not None:
            return None
    return None if exchange.upstream is None else (exchange.upstream, request)
