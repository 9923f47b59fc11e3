"""The per-request state that the filters and the engine share. `edge.exchange` runs the filters."""

from collections.abc import Callable
from dataclasses import dataclass

from edge.money.tokens.token_usage import Tokens, UsageReader
from edge.routing.balancing.load import ActiveAttempt
from edge.routing.mcp_message import McpMessage
from edge.wire.faults import Cause, End, RemoteFault
from edge.wire.handler import Handler, Peer
from edge.wire.load_balancing import KeyFrom
from edge.wire.messages import Request, Response
from edge.wire.pool import Cluster
from grid.contract.overlay import Candidate

type NextUpstream = Callable[[RemoteFault], Response | Cluster | None]


@dataclass(frozen=True, slots=True)
class Attempt:
    """An earlier attempt of a request, from which it failed over, with the cause of the failure."""

    cluster: str | None
    candidate: str | None
    cause: Cause


class RequestState(Handler):
    """The fields of an Exchange.

    The comments in `__init__` name the filter that sets each field. The engine sets the rest: `attempts` on
    failover, `fault` when the last attempt fails, `reply_at` and `status` with the response head,
    `first_event_at` when an event stream starts, and `ended_at`, `end`, `sent_bytes` and `tokens` before
    `on_end`. Times are monotonic seconds.
    """

    __slots__ = (
        "active_attempt",
        "allowed_models",
        "allowed_origin",
        "api_key",
        "attempts",
        "candidate",
        "client_address",
        "clock",
        "cluster",
        "credential",
        "decision",
        "end",
        "ended_at",
        "failover_s",
        "fault",
        "first_byte_s",
        "first_event_at",
        "identity",
        "is_directed",
        "is_external",
        "is_probe",
        "is_unjudged",
        "key_models",
        "key_tenant",
        "listed_at",
        "logical_model",
        "max_clusters",
        "mcp",
        "model",
        "names_backend",
        "next_upstream",
        "outlives_client",
        "peer",
        "probe_path",
        "record",
        "refusal",
        "reply_at",
        "request",
        "request_id",
        "route",
        "sent_at",
        "sent_bytes",
        "session",
        "started_at",
        "status",
        "tenant",
        "token",
        "tokens",
        "trusts_unsent",
        "unsent",
        "upstream",
        "usage",
        "was_shed",
    )

    def __init__(self, request: Request, peer: Peer, clock: Callable[[], float]) -> None:  # noqa: PLR0915
        self.request = request
        self.peer = peer
        self.clock = clock
        self.started_at = clock()

        self.request_id: str | None = None  # request_id
        self.client_address: str | None = None  # forwarded_headers, when the peer is a trusted proxy
        self.identity: str | None = None  # peer_identity_trust: the name of the rule that matched
        self.allowed_origin: bytes | None = None  # cors: the Origin header, if it is allowed
        self.tenant: str | None = None  # api_key_auth
        self.api_key: bytes | None = None  # api_key_auth: the digest of the client's key
        self.key_tenant: str | None = None  # api_key_auth: the key's own, if the tenant is a person behind it
        self.key_models: frozenset[str] | None = None  # api_key_auth: the models that this key is limited to
        self.token: bytes | None = None  # jwt_auth
        self.allowed_models: frozenset[str] | None = None  # api_key_auth or model_authorization
        self.mcp: McpMessage | None = None  # mcp
        self.model: str | None = None  # json_body_field
        self.logical_model: str | None = None  # grid_route: what the client named, once `model` is replaced
        self.candidate: str | None = None  # grid_route, provider_route: stable_id
        self.route: Candidate | None = None  # grid_route: the current attempt's candidate
        self.is_directed = False  # grid_route: a probe's ticket named the candidate
        self.names_backend = False  # provider_route: the edge has asked which backend answers
        self.session: bytes | None = None  # grid_route: the affinity key, never the raw id
        self.decision: str | None = None  # grid_route: the selection reason
        self.cluster: str | None = None  # router, grid_route, provider_route
        self.credential: str | None = None  # provider_route, grid_route: which one to inject
        self.active_attempt: ActiveAttempt | None = None  # grid_route, provider_route: counts as load
        self.first_byte_s: float | None = None  # timeout: this request's first-byte timeout
        self.upstream: Cluster | None = None  # load_balancer
        self.failover_s = 0.0  # grid_route: its `attempts_secs`
        self.max_clusters = 0  # grid_route, at the first failover
        self.next_upstream: NextUpstream | None = None  # grid_route: picks the failover candidate
        self.trusts_unsent = False  # grid_route: the chosen cluster is a provider hop over mTLS
        self.listed_at = 0.0  # grid_route: since when Grid has reported the chosen candidate as up
        self.sent_at = 0.0  # grid_route: when the current attempt began
        self.is_probe = False  # grid_route: the gateway makes this request itself, to test a server
        self.is_external = False  # grid_route: the candidate is a third party's API
        self.is_unjudged = False  # grid_route: the attempt's outcome is not on the health registry yet
        self.was_shed = False  # grid_route: the attempt's 503 came from a server that is only busy
        self.probe_path = b""  # grid_route: the path as the client sent it, where a probe may go
        self.record: Callable[[], str] | None = None  # grid_route, jwt_auth: further JSON log fields
        self.rewriter = None  # grid_route: replaces Responses API IDs
        self.usage: UsageReader | None = None  # quota; otherwise set when a model's response begins
        self.outlives_client = False  # usage: the answer is read to its end even if the client leaves
        self.upstream_key = None  # credential_inject
        self.unsent = False  # the response is local and no byte reached a backend

        self.body_limit = 1 << 30  # the engine lowers it to the listener's
        self.is_forwarded = False
        self.connect_s = 0.0
        self.excerpt = b""
        self.observer = None
        self.reply_at: float | None = None
        self.status: int | None = None
        self.refusal: str | None = None
        self.fault: RemoteFault | None = None
        self.attempts: tuple[Attempt, ...] = ()
        self.ended_at: float | None = None
        self.end: End | None = None
        self.sent_bytes = 0
        self.first_event_at: float | None = None
        self.tokens: Tokens | None = None

    @property
    def declared_length(self) -> int:
        """Content-Length; 0 without a body; -1 while a chunked body is incomplete."""
        return self.request.declared_length

    @property
    def cluster_names(self) -> tuple[str, ...]:
        """The cluster names under which to look up the current attempt's settings, in order of precedence.

        Usually this is only the chosen upstream cluster. A paid API also inherits the settings of its site's
        cluster.
        """
        route = self.route
        if route is not None and route.former_cluster:
            return route.cluster_names
        return (self.cluster or "",)

    @property
    def address(self) -> str:
        """The client address as forwarded by a trusted proxy, or else the peer address."""
        return self.peer.address if self.client_address is None else self.client_address

    def balance_key(self, key_from: KeyFrom) -> bytes:
        """Return the value that `consistent_hash` load balancing hashes for this request.

        A missing header falls back to the path, and a missing session to the client address.
        """
        match key_from.source:
            case "header":
                value = self.request.fields.get(key_from.header)
                return self.request.path if value is None else value
            case "path":
                return self.request.path
            case "session" if self.session is not None:
                return self.session
            case _:
                return self.address.encode()
