"""Build a health probe: the smallest request that makes a server run a model.

The probe passes through the same forwarding filters as a client's request.
"""

import json
import uuid
from collections.abc import Callable
from enum import Enum, auto
from typing import Final, Protocol, runtime_checkable

from edge.chain import Chain, Exchange, Request, Step
from edge.config.params import OUTPUT_LIMITS
from edge.filters.grid_route.targets import RouteTarget
from edge.money.prices.pricebook import Pricing
from edge.wire.handler import Peer
from grid.contract.inference import INFERENCE_PATHS
from grid.contract.overlay import Candidate
from praxis_frozen import Frozen

NO_SUCH_PATH: Final = (404, 405, 501)
_ONE_TOKEN: Final = {"messages": [{"role": "user", "content": "hi"}], "max_tokens": 1}
_BODIES: Final[dict[bytes, dict[str, object]]] = {
    b"/chat/completions": _ONE_TOKEN,
    b"/completions": {"prompt": "hi", "max_tokens": 1},
    b"/messages": _ONE_TOKEN,
    b"/responses": {"input": "hi", "max_output_tokens": 16, "store": False},
    b"/embeddings": {"input": "hi"},
    b"/rerank": {"query": "hi", "documents": ["hi"]},
    b"/reranking": {"query": "hi", "documents": ["hi"]},
}
_FORWARDING_FILTERS: Final = ("headers", "credential_inject", "upstream_rewrite", "load_balancer")


class Input(Enum):
    """The variants of a health probe's body: no prompt, a minimal prompt, or that without `max_tokens`."""

    NONE = auto()
    SMALLEST = auto()
    WITHOUT_LIMIT = auto()  # some models refuse `max_tokens`; a paid one gets the limit's other name


@runtime_checkable
class _Router(Protocol):
    def find_target(self, model: str, stable_id: str) -> RouteTarget | None: ...


class ProbeTarget(Frozen):
    """What a health probe tests: a model at a cluster, with the filter chain and URL path that reach it."""

    chain: Chain
    stable_id: str
    cluster: str
    model: str
    path: bytes

    def find(self) -> RouteTarget | None:
        """Return the probed candidate's route target, or None if the filter chain no longer routes to it."""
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
    """Return the paths of all inference APIs under the same base path as *path*."""
    base = path.removesuffix(api_of(path))
    return [base + each.removeprefix("/v1").encode() for each in INFERENCE_PATHS]


def api_of(path: bytes) -> bytes:
    """Return the suffix of the URL *path* that names its inference API, such as `/chat/completions`.

    Returns empty bytes if the gateway has no health probe for that API.
    """
    for api in _BODIES:
        if path.endswith(api):
            return api
    return b""


def build_probe(target: ProbeTarget, path: bytes, now: Callable[[], float], given: Input) -> Exchange | None:
    """Build the Exchange for a health probe, with the filters that forward it and, if it is paid, bill it.

    *given* selects the variant of the body. Returns None if the chain no longer routes to the server, or no
    probe can be built for the API at *path*.
    """
    route_target = target.find()
    if route_target is None or (given is not Input.NONE and not api_of(path)):
        return None
    billers = _billers(target.chain, route_target.candidate)
    if billers and not api_of(path):  # no field is known to limit what this route costs
        return None
    request = Request(path)
    request.method = b"POST"
    request.fields = {b"content-type": b"application/json", b"user-agent": b"praxis-edge-probe"}
    if target.path.endswith(b"/messages"):
        request.fields[b"anthropic-version"] = b"2023-06-01"
    members = _members(api_of(path), given, is_paid=bool(billers))
    request.body = json.dumps({"model": target.model, **members}).encode()
    if route_target.is_hop:
        route_target.address_hop(request.fields, str(uuid.uuid4()))
    steps = []
    for step in target.chain.steps:
        if any(step is biller for biller in billers):
            steps.append(Step(step.name, step.filter))  # its conditions describe clients' requests
        elif step.name in _FORWARDING_FILTERS:
            steps.append(step)
    exchange = Exchange(Chain(steps), request, Peer(""), now)
    exchange.configuration = target.chain
    exchange.is_probe = True
    exchange.route = route_target.candidate
    exchange.cluster = target.cluster
    exchange.model = target.model
    exchange.credential = route_target.credential
    return exchange


def lacks_limit(exchange: Exchange, path: bytes) -> bool:
    """Return whether the configuration has removed the token limit from a paid probe to *path*."""
    if exchange.usage is None or not any(name in _BODIES.get(api_of(path), {}) for name in OUTPUT_LIMITS):
        return False
    members = json.loads(exchange.request.body)
    return not any(type(members.get(name)) is int and members[name] > 0 for name in OUTPUT_LIMITS)


def _billers(chain: Chain, candidate: Candidate) -> list[Step]:
    """Return the `usage` filters that charge for requests to *candidate*."""
    found = []
    for step, priced in chain.pricing:
        terms = priced.book.terms(candidate, candidate.name)
        if terms.is_metered and terms.pricing is not Pricing.FREE:
            found.append(step)
    return found


def _members(api: bytes, given: Input, *, is_paid: bool) -> dict[str, object]:
    """Return the JSON fields of a health probe's body, other than `model`.

    If the API has an output token limit, a probe to a paid server keeps it in every variant, so that the
    probe's cost is bounded.
    """
    smallest = _BODIES.get(api, {})
    limit = {name: value for name, value in smallest.items() if name in OUTPUT_LIMITS}
    if given is Input.SMALLEST:
        return smallest
    if given is Input.NONE:
        return limit if is_paid else {}
    unlimited = {name: value for name, value in smallest.items() if name not in limit}
    if not is_paid:
        return unlimited
    return {**unlimited, "max_completion_tokens": 1} if api == b"/chat/completions" else smallest
