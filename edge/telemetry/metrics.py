"""The gateway's Prometheus metrics and their allowed label values.

The metric names follow those of the Praxis AI gateway. There is no `route` label, because the `cluster` label
already identifies a route. There is no `endpoint` label, because each address would add time series. Unknown
label values become `other`.
"""

from collections import defaultdict
from collections.abc import Callable

from edge.money.usage_ledger import UsageLedger
from edge.routing.decision import Reason
from edge.routing.health.server_health import State
from edge.routing.overlay_store import ReloadOutcome as Reload
from edge.routing.sessions.bindings import BindingOutcome as Binding
from edge.telemetry.jwt_refusals import JwtRefusal
from edge.wire.faults import Cause
from grid.contract.reasons import RejectReason
from grid.telemetry.metrics import Cell, Label, Metrics, Reading

METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
CLASSES = ("1xx", "2xx", "3xx", "4xx", "5xx", "none")
ERRORS = ("filter_reject", "timeout", "upstream_unavailable", "upstream_protocol", "downstream", "internal")
OVERLOAD = ("memory", "file_descriptors", "global_connections", "listener_connections", "draining")
REFUSALS = (
    "address_not_allowed",
    "auth_unavailable",
    "backend_full",
    "bad_framing",
    "bad_host",
    "bad_request",
    "bad_target",
    "budget_exhausted",
    "candidate_not_served",
    "site_not_allowed",
    "circuit_open",
    "concurrency_limit_exceeded",
    "configuration_changed",
    "credential_unavailable",
    "draining",
    "expectation_failed",
    "head_too_large",
    "http_version_not_supported",
    "internal_error",
    "invalid_body",
    "invalid_session",
    "invalid_user",
    "method_not_allowed",
    "method_not_supported",
    "model_not_allowed",
    "model_not_at_provider",
    "model_not_found",
    "model_required",
    "no_cluster",
    "no_eligible_provider",
    "no_overlay",
    "no_route",
    "origin_not_allowed",
    "overlay_expired",
    "overloaded",
    "peer_not_trusted",
    "probe_refused",
    "quota_exceeded",
    "quota_unavailable",
    "rate_limit_exceeded",
    "request_timeout",
    "request_too_large",
    "response_not_found",
    "response_unavailable",
    "routing_context_required",
    "too_many_fields",
    "tool_not_allowed",
    "tool_not_found",
    "transfer_coding_not_supported",
    "unauthorized",
    "unsupported_protocol_version",
    "upgrade_not_supported",
    "upstream_spending_cap",
    "upstream_spending_unsaved",
    "uri_too_long",
)

MAX_TENANTS = 100
"""How many tenants have series of their spend, which bounds the number of series."""


class EdgeMetrics:
    """Process-wide metrics that survive reloads. `active` counts requests in flight per listener."""

    def __init__(self) -> None:  # noqa: PLR0915 - one statement for each metric
        self.metrics = registry = Metrics()
        self.usage = UsageLedger()  # by tenant, so not in the registry
        self.cluster = Label("cluster", {"none"})
        self.listener = Label("listener")
        method, status_class = Label("method", set(METHODS)), Label("status_class", set(CLASSES))
        cause = Label("cause", {str(cause) for cause in Cause})

        self.requests = registry.counter(
            "praxis_http_requests_total",
            "HTTP requests handled.",
            method,
            status_class,
            self.listener,
            self.cluster,
        )
        self.duration = registry.histogram(
            "praxis_http_request_duration_seconds",
            "Time from the request head to the end of the response.",
            status_class,
            self.cluster,
        )
        self.first_byte = registry.histogram(
            "praxis_upstream_first_byte_seconds",
            "Time from the request head to the upstream response head.",
            self.cluster,
        )
        self.first_token = registry.histogram(
            "praxis_first_token_seconds",
            "Time from the request head to the first server-sent event.",
            self.cluster,
        )
        self.connect = registry.histogram(
            "praxis_upstream_connect_seconds",
            "Time to connect upstream, including DNS and TLS.",
            self.cluster,
        )
        self.tokens = registry.counter(
            "praxis_tokens_total",
            "Tokens reported in response usage.",
            self.cluster,
            Label("direction", {"prompt", "completion"}),
        )
        self.stream = registry.histogram(
            "praxis_stream_duration_seconds",
            "Time from the response head to the end of the response.",
            self.cluster,
        )
        self.active: defaultdict[tuple[str, ...], Cell] = defaultdict(Cell)
        registry.gauge(
            "praxis_http_active_requests",
            "Requests in flight.",
            self.listener,
            read=lambda: {key: cell.value for key, cell in self.active.items()},
        )
        self.streams, self.queued = Cell(), Cell()
        registry.gauge(
            "praxis_open_streams",
            "Event streams that have begun and not ended.",
            read=lambda: {(): self.streams.value},
        )
        registry.gauge(
            "praxis_queue_length",
            "Requests waiting because every provider is at its ceiling.",
            read=lambda: {(): self.queued.value},
        )
        self.errors = registry.counter(
            "praxis_errors_total", "Failed requests by error type.", Label("type", set(ERRORS))
        )
        self.refusals = registry.counter(
            "praxis_refusals_total",
            "Requests rejected by the gateway, by error code.",
            Label("code", set(REFUSALS)),
        )
        self.jwt_refusals = registry.counter(
            "praxis_jwt_refusals_total",
            "Requests that `jwt_auth` refused, by reason.",
            Label("reason", set(map(str, JwtRefusal))),
        )
        self.overload = registry.counter(
            "praxis_overload_rejects_total",
            "Requests shed because of overload.",
            Label("reason", set(OVERLOAD)),
        )
        self.upstream = registry.counter(
            "praxis_upstream_requests_total", "Requests sent upstream.", self.cluster, status_class
        )
        self.connect_failures = registry.counter(
            "praxis_upstream_connect_failures_total",
            "Upstream attempts that failed before sending the request.",
            self.cluster,
            cause,
        )
        self.trust_failures = registry.counter(
            "praxis_mtls_trust_failures_total",
            "TLS peers that failed verification or authorization.",
            Label("side", {"peer", "upstream"}),
        )
        self.model, self.site = Label("model"), Label("site", {"none"})
        self.decisions = registry.counter(
            "praxis_route_decisions_total",
            "Routing decisions by reason.",
            Label("reason", set(map(str, Reason))),
        )
        self.selections = registry.counter(
            "praxis_route_selections_total", "Attempts routed to each model and site.", self.model, self.site
        )
        self.failovers = registry.counter(
            "praxis_route_failovers_total",
            "Failovers, by the candidate that failed.",
            self.model,
            self.site,
            cause,
        )
        self.retries_denied = registry.counter(
            "praxis_retry_budget_exhausted_total", "Failovers denied by the retry budget."
        )
        self.circuit_changes = registry.counter(
            "praxis_circuit_breaker_transitions_total",
            "Circuit breaker state changes, by new state.",
            self.cluster,
            Label("state", {"closed", "open", "open_for_tenant", "half_open"}),
        )
        server_state = Label("state", set(map(str, State)))
        self.server_changes = registry.counter(
            "praxis_server_state_changes_total",
            "Changes of a server's state, by new state.",
            self.cluster,
            server_state,
        )
        self.server_states: Reading = dict
        registry.gauge(
            "praxis_server_state",
            "A cluster's models that are busy or failing, or 1 while it is down; absent while it serves.",
            self.cluster,
            server_state,
            read=lambda: self.server_states(),  # noqa: PLW0108 - the server replaces the attribute
        )
        self.affinity = registry.counter(
            "praxis_affinity_outcomes_total",
            "Session binding lookups by outcome.",
            Label("outcome", set(map(str, Binding))),
        )
        self.overlays = registry.counter(
            "praxis_overlay_reloads_total",
            "Overlay file reads by outcome.",
            Label("outcome", set(map(str, Reload))),
        )
        self.overlay_rejections = registry.counter(
            "praxis_overlay_rejections_total",
            "Rejected overlays by reason.",
            Label("reason", set(map(str, RejectReason))),
        )
        self.reloads = registry.counter(
            "praxis_config_reloads_total",
            "Configuration reloads by outcome.",
            Label("outcome", {"applied", "unchanged", "rejected"}),
        )
        self.is_config_rejected: Callable[[], bool] = bool
        registry.gauge(
            "praxis_config_rejected",
            "1 while the files hold a configuration that the gateway has rejected.",
            read=lambda: {(): float(self.is_config_rejected())},
        )
        self.store_up: dict[tuple[str, ...], float] = {}
        registry.gauge(
            "praxis_store_up", "1 if the shared store is up; absent without one.", read=lambda: self.store_up
        )
        self.store_failures = registry.counter(
            "praxis_store_failures_total",
            "Failed attempts to reach the shared store.",
            Label(
                "reason",
                {"timeout", "connection", "authentication", "write_refused", "cluster_mode", "protocol"},
            ),
        )
        self.store_commands = registry.counter(
            "praxis_store_commands_total",
            "Quota and binding commands sent to the shared store.",
            Label("outcome", {"ok", "failed"}),
        )
        self.store_round_trip = registry.histogram(
            "praxis_store_round_trip_seconds",
            "Time to exchange one batch with the shared store.",
            bounds=(0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0),
        )
        self.store_waits = registry.counter(
            "praxis_store_waits_total",
            "Requests that waited for the shared store.",
            Label("outcome", {"answered", "timeout", "failed"}),
        )
        self.quota_tokens = registry.counter(
            "praxis_quota_tokens_total",
            "Tokens charged to tenants, by whether the provider reported them.",
            Label("source", {"reported", "estimated"}),
        )
        self.unpriced_tokens = registry.counter(
            "praxis_quota_unpriced_tokens_total",
            "Tokens missing from spend: the model has no price, or too many tenants have spent.",
        )
        self.spending: Reading = dict
        self.estimated_spending: Reading = dict
        self.spending_caps: Reading = dict
        self.account_spending: Reading = dict
        self.account_caps: Reading = dict
        self.tenant_spending: Reading = dict
        self.tenant_caps: Reading = dict
        self.account = Label("account")
        self.tenant = Label("tenant")
        period = Label("period", {"day", "month"})
        by_cap = (self.model, self.cluster, period)
        registry.gauge(
            "praxis_spending_usd",
            "What ended requests have cost at a priced upstream in this UTC day or month.",
            *by_cap,
            read=lambda: self.spending(),  # noqa: PLW0108 - the server replaces the attribute
        )
        registry.gauge(
            "praxis_spending_cap_usd",
            "The cap on `praxis_spending_usd`; absent without one.",
            *by_cap,
            read=lambda: self.spending_caps(),  # noqa: PLW0108 - the server replaces the attribute
        )
        registry.gauge(
            "praxis_spending_estimated_usd",
            "The part of `praxis_spending_usd` that is estimated, because no API reported it.",
            *by_cap,
            read=lambda: self.estimated_spending(),  # noqa: PLW0108 - the server replaces the attribute
        )
        registry.gauge(
            "praxis_account_spending_usd",
            "What ended requests have cost at an account's upstreams in this UTC day or month.",
            self.account,
            period,
            read=lambda: self.account_spending(),  # noqa: PLW0108 - the server replaces the attribute
        )
        registry.gauge(
            "praxis_account_spending_cap_usd",
            "The cap on `praxis_account_spending_usd`; absent without one.",
            self.account,
            period,
            read=lambda: self.account_caps(),  # noqa: PLW0108 - the server replaces the attribute
        )
        registry.gauge(
            "praxis_tenant_spending_usd",
            "What a tenant with a budget has spent in this UTC day or month, with estimates for running "
            f"requests. Only the {MAX_TENANTS} tenants nearest to a limit have it.",
            self.tenant,
            period,
            read=lambda: self.tenant_spending(),  # noqa: PLW0108 - the server replaces the attribute
        )
        registry.gauge(
            "praxis_tenant_spending_cap_usd",
            "The budget that limits `praxis_tenant_spending_usd`; absent for a period without one.",
            self.tenant,
            period,
            read=lambda: self.tenant_caps(),  # noqa: PLW0108 - the server replaces the attribute
        )
        self.spans = registry.counter(
            "praxis_trace_spans_total",
            "Sampled spans by outcome; dropped means that the queue was full.",
            Label("outcome", {"exported", "failed", "dropped"}),
        )
        self.open_fds = registry.gauge("praxis_process_open_fds", "Open file descriptors.")
        self.resident_bytes = registry.gauge("praxis_process_resident_bytes", "Resident memory.")
        self.access_dropped = registry.counter(
            "praxis_access_log_dropped_total", "Log lines dropped because the output was slow or failed."
        )

    def register_endpoint_gauges(self, known: Reading, healthy: Reading, panicking: Reading) -> None:
        """Register the per-cluster endpoint gauges, which are read at scrape time. Call once per process."""
        self.metrics.gauge(
            "praxis_upstream_total_endpoints", "Configured endpoints.", self.cluster, read=known
        )
        self.metrics.gauge(
            "praxis_upstream_healthy_endpoints", "Healthy endpoints.", self.cluster, read=healthy
        )
        self.metrics.gauge(
            "praxis_upstream_panic", "1 while the cluster is in panic mode.", self.cluster, read=panicking
        )


def register_worker_metrics(
    metrics: Metrics, running: Callable[[], int], restarts: Callable[[], int]
) -> None:
    """Add the metrics that exist only with several worker processes."""
    metrics.gauge("praxis_workers", "Running worker processes.", read=lambda: {(): running()})
    metrics.counter(
        "praxis_worker_restarts_total",
        "Worker processes that died and were replaced.",
        read=lambda: {(): restarts()},
    )
