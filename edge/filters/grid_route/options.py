"""Options of the `grid_route` filter. Files and cluster names are checked when the filter is built."""

from functools import cache
from typing import Annotated, Literal

from pydantic import Field, model_validator

from edge.config.expand import FilePath, Identity
from edge.config.headers import HeaderName
from edge.config.limits import EGRESS, NO_LIMITS, REGIONS, Limits, Setting, Value, name_list, read_setting
from edge.config.strict import StrictModel
from edge.routing.attempts import MAX_ATTEMPTS
from edge.routing.freshness import AgePolicy, HardExpiry
from edge.routing.restrictions import LogicalModel, Regions, Restrictions, RouteClass
from edge.routing.sessions.affinity import MAX_SESSION_BYTES
from edge.routing.sessions.binding_rate import BindingRate
from edge.routing.sessions.bindings import BindingLimits
from grid.contract.overlay import MAX_CONCURRENCY, MAX_WEIGHT, Tier

Text = Annotated[str, Field(min_length=1, max_length=256)]
ModelName = Annotated[str, Field(pattern=r"^[!-~]{1,256}$")]
Egress = Literal["allow", "deny"]
Seconds = Annotated[float, Field(gt=0, le=1e9)]


class StaticCandidate(StrictModel):
    """A provider of a gateway without an overlay.

    kind: whether it serves a model or an MCP tool.
    name: the model or tool, as named in requests.
    site: the site that hosts it.
    cluster: the upstream cluster that reaches it.
    fresh: if false, it is chosen only when no fresh candidate is open.
    region: its region, for tenant regions and route classes.
    external: whether it is a third party's API. Required if a tenant is denied external egress.
    weight: its share of the requests among equals, with `spread: least_request`.
    max_concurrency: the requests that it runs at once. With `spread: least_request`, more spill or wait.
    """

    kind: Literal["inference_model", "mcp_tool"] = "inference_model"
    name: Text
    site: Text
    cluster: Text
    fresh: bool = True
    region: str = ""
    external: bool | None = None
    weight: Annotated[int, Field(ge=1, le=MAX_WEIGHT)] = 1
    max_concurrency: Annotated[int, Field(ge=1, le=MAX_CONCURRENCY)] | None = None


class OverlayScope(StrictModel):
    """The scope that an overlay must declare. An empty field matches anything.

    network: the name of the GridNetwork.
    gateway: this gateway's name in the network's `gatewayRefs`.
    namespace: this gateway's namespace, if the overlay states one.
    local_site: this gateway's site.
    """

    network: str = ""
    gateway: Identity = ""
    namespace: str = ""
    local_site: Identity = ""


class Reload(StrictModel):
    """Overlay hot reload settings.

    enabled: watch `overlay_file` for changes.
    debounce_ms: milliseconds without a change before the file is read.
    keep_last_good: must be true: an invalid overlay never replaces a good one.
    """

    enabled: bool = True
    debounce_ms: Annotated[int, Field(ge=1, le=60_000)] = 25
    keep_last_good: Literal[True] = True


class AffinityOptions(StrictModel):
    """Keeps each session on one candidate. Needs a tenant, and `overlay_file` or `spread: least_request`.

    enabled: bind sessions to candidates.
    session_header: the request header with the session ID.
    secret_file: the key that hashes sessions: at least 16 bytes, used verbatim including any newline. The
        keys in `FILE.accepted` beside it, one a line in Base64, are accepted too.
    previous_secret_file: a second key, whose bindings and response IDs are also accepted, for a rotation.
    algorithm: the hash that places new sessions.
    max_session_id_bytes: a session ID of more bytes gets 400.
    ttl_secs: seconds that an unused binding lasts.
    max_entries: bindings kept in memory; further sessions are routed by hash alone.
    creations_per_second: new bindings per second for one tenant; further sessions are routed by hash alone.
    creation_burst: new bindings that one tenant may create at once.
    shared: share bindings with other gateways through the top-level `store`. If unset, they are shared
        whenever there is one.
    """

    enabled: bool = True
    session_header: HeaderName = "X-Praxis-Session-ID"
    secret_file: FilePath
    previous_secret_file: FilePath | None = None
    algorithm: Literal["rendezvous"] = "rendezvous"
    max_session_id_bytes: Annotated[int, Field(ge=1, le=MAX_SESSION_BYTES)] = MAX_SESSION_BYTES
    ttl_secs: Annotated[int, Field(ge=1, le=86_400)] = 3_600
    max_entries: Annotated[int, Field(ge=1, le=1_000_000)] = 20_000
    creations_per_second: Annotated[float, Field(gt=0, le=1e6)] = 50
    creation_burst: Annotated[int, Field(ge=1, le=1_000_000)] = 1_000
    shared: bool | None = None

    def is_shared(self, *, has_store: bool) -> bool:
        """Return whether session bindings are shared with other gateways through the store."""
        return has_store if self.shared is None else self.shared

    @property
    def limits(self) -> BindingLimits:
        return BindingLimits(
            self.ttl_secs, self.max_entries, BindingRate(self.creations_per_second, self.creation_burst)
        )


class LocalAffinityOptions(StrictModel):
    """An alternative to `affinity` that needs no secret file or tenants.

    enabled: bind sessions to candidates.
    header: the request header with the session ID.
    ttl_secs: seconds that an unused binding lasts.
    portable: hash with a fixed, public key instead of a random one, so that all gateways place a session
        alike, also after a restart. Clients can then predict the placement, and decode response IDs.
    shared: share bindings with other gateways through the top-level `store`. Needs `portable`.
    """

    enabled: bool = False
    header: HeaderName = "X-Praxis-Session-ID"
    ttl_secs: Annotated[int, Field(ge=1, le=86_400)] = 3_600
    portable: bool = False
    shared: bool = False

    @model_validator(mode="after")
    def _shares_a_key(self) -> LocalAffinityOptions:
        if self.shared and not self.portable:
            raise ValueError("shared needs portable, or each gateway would hash sessions differently")
        return self


class AgeOptions(StrictModel):
    """Limits on the time since the overlay was last accepted or refreshed. Null disables one.

    degraded_after_seconds: the age in seconds at which it is reported as degraded.
    not_ready_after_seconds: the age in seconds at which readiness fails.
    expires_after_seconds: the age in seconds at which it expires, unless its own validity ends sooner.
    hard_expiry: whether an expired overlay still routes, or requests get 503.
    """

    degraded_after_seconds: Seconds | None = 60
    not_ready_after_seconds: Seconds | None = 300
    expires_after_seconds: Seconds | None = None
    hard_expiry: Literal["serve", "reject"] = "serve"

    @property
    def policy(self) -> AgePolicy:
        return AgePolicy(
            self.degraded_after_seconds,
            self.not_ready_after_seconds,
            self.expires_after_seconds,
            HardExpiry(self.hard_expiry),
        )


class RetryBudgetOptions(StrictModel):
    """Limits failovers across all requests; unlimited if unset.

    percent: failovers allowed per 100 requests.
    min_retries_per_second: failovers per second allowed whatever the traffic.
    """

    percent: Annotated[float, Field(ge=0, le=100)] = 20.0
    min_retries_per_second: Annotated[int, Field(ge=0, le=1_000_000)] = 10


class QueueOptions(StrictModel):
    """The queue of requests whose providers are all at their ceiling, with `spread: least_request`.

    max_requests: how many wait in each worker process; 0 refuses them at once.
    timeout_secs: the longest wait, in seconds.
    """

    max_requests: Annotated[int, Field(ge=0, le=4096)] = 1024
    timeout_secs: Annotated[float, Field(gt=0, le=3600)] = 30


class StoredResponseOptions(StrictModel):
    """Responses API routing, which needs `affinity`'s secret or a portable `session_affinity`.

    enabled: rewrite response and item IDs, so that later requests reach the provider that holds them.
    allow_provider_ids: forward IDs that no edge issued, unless another tenant got the response. If unset,
        a tenant may not name an item by one, nor a response in a grid without a `store`.
    lasting_names: by a static candidate's cluster, a name by which IDs find it after the cluster is renamed.
    """

    enabled: bool = True
    allow_provider_ids: bool | None = None
    lasting_names: dict[str, str] = Field(default_factory=dict)


class RouteClassOptions(StrictModel):
    """Where a logical model may be served. Every field that is set must match.

    regions: the regions allowed; any if unset.
    sites: the sites allowed; any if unset.
    max_tier: the farthest locality tier, as seen from this gateway.
    """

    regions: list[Text] | None = None
    sites: list[Text] | None = None
    max_tier: Literal["same_site", "same_zone", "same_region", "cross_region", "unknown"] = "unknown"

    @property
    def route_class(self) -> RouteClass:
        return RouteClass(_as_set(self.regions), _as_set(self.sites), Tier(self.max_tier))


class LogicalModelOptions(StrictModel):
    """A name that clients may use in place of a model.

    models: the real models, in order of preference.
    route_class: the key of `route_classes` that limits where they are served.
    """

    models: Annotated[list[ModelName], Field(min_length=1, max_length=32)]
    route_class: Text | None = None


class Options(StrictModel):
    """Options of the `grid_route` filter.

    Needs `overlay_file` or `candidates`. Error statuses: 400, 403, 404, 429, 503.

    candidates: a static ranked list, as an alternative to `overlay_file`.
    local_site: this gateway's site; required with `candidates`, while an overlay supplies its own.
    local_region: this gateway's region, for the log.
    overlay_file: the routing overlay that the Grid operator renders.
    start_unready: start even without a valid overlay.
    model_header: json_body_field's header, which is updated when a logical model is resolved.
    provider_hop_clusters: the clusters that are provider gateways, which get the `x-ai-routing-*` headers.
    required_models: readiness requires all of these to be routable; if empty, any one model.
    context_lengths: the tokens that fit in each model's context, which `/v1/models` tells clients. In a grid,
        the default is the smallest `contextWindow` of its providers.
    sites: restricts the sites that may serve requests.
    spread: how requests without a session are distributed among equal candidates.
    fallback_when_too_long: a prompt that does not fit in a server's context goes on to the next candidate,
        including an `external` one.
    route_headers: name the site and the server that answered, in `x-praxis-site` and `x-praxis-server`.
    spill_to_external: let load alone send requests to providers outside the grid.
    prefix_affinity: prefer the provider that has the opening of a request's prompt in its cache.
    prefix_min_bytes: route a request with a smaller body by load alone.
    prefix_scopes: a scope's name for each tenant that may share cached prompts with the others of that scope.
        Any other tenant's prompts match only its own.
    max_attempts: candidates tried for one request.
    attempts_secs: seconds after which a request no longer fails over.
    retry_when_busy: the clusters whose refusal, such as "queue full", proves that they did no work. The
        request then goes to another candidate.
    tenant_regions: the regions that may serve each tenant.
    default_regions: the regions for all other tenants; any if unset.
    tenant_external_egress: whether providers outside the grid may serve each tenant.
    default_external_egress: whether providers outside the grid may serve all other tenants.
    logical_models: names that clients may use in place of a model.
    route_classes: named limits on where a logical model is served. Every field that is set must match.
    """

    candidates: Annotated[list[StaticCandidate], Field(max_length=1024)] = Field(default_factory=list)
    local_site: str = ""
    local_region: str = ""
    overlay_file: FilePath | None = None
    reload: Reload | None = None
    start_unready: bool = False
    model_header: HeaderName = "X-Model"
    expected_overlay_scope: OverlayScope | None = None
    provider_hop_clusters: list[Text] = Field(default_factory=list, max_length=10_000)
    affinity: AffinityOptions | None = None
    session_affinity: LocalAffinityOptions | None = None
    overlay_age: AgeOptions = Field(default_factory=AgeOptions)
    required_models: list[Text] = Field(default_factory=list, max_length=1024)
    context_lengths: dict[Text, Annotated[int, Field(ge=1, le=10**9)]] = Field(default_factory=dict)
    sites: list[Text] | None = None
    spread: Literal["deterministic", "round_robin", "rendezvous", "least_request"] = "deterministic"
    fallback_when_too_long: bool = False
    route_headers: bool = False
    spill_to_external: bool = False
    prefix_affinity: bool = False
    prefix_min_bytes: Annotated[int, Field(ge=0)] = 0
    prefix_scopes: dict[Text, Text] = Field(default_factory=dict)
    queue: QueueOptions = Field(default_factory=QueueOptions)
    max_attempts: Annotated[int, Field(ge=1, le=129)] = MAX_ATTEMPTS
    attempts_secs: Seconds = 10
    retry_when_busy: list[Text] = Field(default_factory=list, max_length=10_000)
    retry_budget: RetryBudgetOptions | None = None
    stored_responses: StoredResponseOptions | None = None
    tenant_regions: dict[Text, list[Text]] = Field(default_factory=dict)
    default_regions: list[Text] | None = None
    tenant_external_egress: dict[Text, Egress] = Field(default_factory=dict)
    default_external_egress: Egress = "allow"
    logical_models: dict[ModelName, LogicalModelOptions] = Field(default_factory=dict, max_length=1024)
    route_classes: dict[Text, RouteClassOptions] = Field(default_factory=dict)

    def limits(self) -> dict[str, Setting]:
        """Return the tenants' regions and egress rules, by the setting's name."""
        regions = {tenant: name_list(names) for tenant, names in self.tenant_regions.items()}
        default_regions = None if self.default_regions is None else name_list(self.default_regions)
        egress = {tenant: _egress_limit(rule) for tenant, rule in self.tenant_external_egress.items()}
        return {
            REGIONS: read_setting(REGIONS, default_regions, regions),
            EGRESS: read_setting(EGRESS, _egress_limit(self.default_external_egress), egress),
        }

    def restrictions(
        self, inherited: Limits = NO_LIMITS, vendor_clusters: frozenset[str] = frozenset()
    ) -> Restrictions | None:
        """Build the tenants' restrictions and the logical models; None if neither is configured.

        *vendor_clusters* count as outside the grid, whatever their candidates say.
        """
        regions, egress = (inherited.narrow(name, own) for name, own in self.limits().items())

        @cache
        def route_class(allowed: Value, rule: Value) -> RouteClass:
            names = frozenset(allowed) if isinstance(allowed, tuple) else None
            barred = frozenset[str]() if rule is None else vendor_clusters
            return RouteClass(names, external_egress=rule is None, barred_clusters=barred)

        tenants, people = {}, {}
        for name in regions.tenants | egress.tenants:
            tenants[name] = route_class(regions.of(name), egress.of(name))
            if "/" in name:
                people[name] = route_class(regions.of_person(REGIONS, name), egress.of_person(EGRESS, name))
        has_default = regions.default is not None or egress.default is not None
        default = route_class(regions.default, egress.default) if has_default else None
        if not tenants and default is None and not self.logical_models:
            return None
        classes = {name: given.route_class for name, given in self.route_classes.items()}
        return Restrictions(
            tenants,
            default,
            {
                name: LogicalModel(
                    tuple(dict.fromkeys(given.models)), classes.get(given.route_class or "", RouteClass())
                )
                for name, given in self.logical_models.items()
            },
            people,
        )

    @property
    def enabled_affinity(self) -> AffinityOptions | None:
        """The settings of `affinity` or `session_affinity`, whichever is enabled; None if neither is.

        `session_affinity` has no secret file, so its `secret_file` is empty. Its sessions are hashed with a
        random key, or with a fixed, public one if it is `portable`.
        """
        local = self.session_affinity
        if local is not None and local.enabled:
            return AffinityOptions.model_construct(
                session_header=local.header, secret_file="", ttl_secs=local.ttl_secs, shared=local.shared
            )
        return self.affinity if self.affinity and self.affinity.enabled else None

    @property
    def has_portable_affinity(self) -> bool:
        local = self.session_affinity
        return local is not None and local.enabled and local.portable

    @property
    def debounce_ms(self) -> int:
        return (self.reload or Reload()).debounce_ms

    @model_validator(mode="after")
    def _logical_models_resolve(self) -> Options:
        for name, logical in self.logical_models.items():
            if logical.route_class is not None and logical.route_class not in self.route_classes:
                raise ValueError(f"logical model {name!r}: add {logical.route_class!r} to route_classes")
            if name in self.required_models and name not in logical.models:
                raise ValueError(f"required_models: replace the logical model {name!r} with its models")
            for model in logical.models:
                if model in self.logical_models and model not in self.logical_models[model].models:
                    raise ValueError(f"logical model {name!r}: replace the alias {model!r} with its models")
        return self

    @model_validator(mode="after")
    def _egress_is_stated(self) -> Options:
        if "deny" in (self.default_external_egress, *self.tenant_external_egress.values()):
            for index, each in enumerate(self.candidates):
                if each.external is None:
                    raise ValueError(
                        f"candidates[{index}]: set external to true or false, so that deny can apply"
                    )
        return self

    @model_validator(mode="after")
    def _load_options_apply(self) -> Options:
        given = {
            "prefix_affinity": self.prefix_affinity,
            "queue": self.queue != QueueOptions(),
            "a candidate's weight": any(each.weight != 1 for each in self.candidates),
            "a candidate's max_concurrency": any(each.max_concurrency for each in self.candidates),
        }
        for name, is_set in given.items():
            if is_set and self.spread != "least_request":
                raise ValueError(f"{name} needs spread: least_request")
        has_ceiling = not self.candidates or any(each.max_concurrency for each in self.candidates)
        if "queue" in self.model_fields_set and self.spread == "least_request" and not has_ceiling:
            raise ValueError("queue needs a candidate with max_concurrency: without one, no request waits")
        if self.prefix_affinity and self.enabled_affinity is None:
            raise ValueError("prefix_affinity needs affinity, whose secret keys the hash")
        if self.prefix_scopes and not self.prefix_affinity:
            raise ValueError("prefix_scopes needs prefix_affinity: true")
        return self

    @model_validator(mode="after")
    def _one_source(self) -> Options:
        if bool(self.candidates) == (self.overlay_file is not None):
            raise ValueError("needs exactly one of candidates, overlay_file")
        has_tiers = self.overlay_file is not None or self.spread == "least_request"
        if self.session_affinity and self.affinity:
            raise ValueError("session_affinity cannot be combined with affinity")
        if (self.affinity or self.session_affinity) and not has_tiers:
            raise ValueError("affinity and session_affinity need overlay_file, or spread: least_request")
        if (
            self.stored_responses
            and self.stored_responses.enabled
            and not (self.affinity and self.affinity.enabled)
            and not self.has_portable_affinity
        ):
            raise ValueError("stored_responses needs affinity, whose secret encrypts the response IDs")
        if self.candidates and not self.local_site:
            raise ValueError("candidates need local_site")
        if self.overlay_file is None and (self.expected_overlay_scope or self.reload):
            raise ValueError("expected_overlay_scope and reload need overlay_file")
        return self


def _egress_limit(rule: Egress) -> Value:
    return "deny" if rule == "deny" else None


def _as_set(names: list[str] | None) -> Regions:
    return None if names is None else frozenset(names)
