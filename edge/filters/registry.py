"""The registry of filter types, and construction of each listener's filter chain."""

import pkgutil
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from edge.chain import Chain, Exchange, Filter, Step
from edge.config.conditions import compile_reply, compile_request
from edge.config.limits import NO_LIMITS, Limits
from edge.config.load import LoadedConfig
from edge.config.model import ClientCertMode, FilterChain, FilterEntry, Listener
from edge.config.problems import ConfigProblem, ConfigRejected, Path, did_you_mean
from edge.config.validate import validate_model
from edge.filters.api_key_auth.filter import ApiKeyAuth
from edge.filters.context import FilterContext, FilterType
from edge.filters.credential_inject.filter import CredentialInject
from edge.filters.grid_route.filter import GridRoute
from edge.filters.header_sanitizer import HeaderSanitizer
from edge.filters.jwt_auth.filter import JwtAuth
from edge.filters.key_grants import KeyGrants
from edge.filters.order import PlaceholderFilter, check_order
from edge.filters.origin_guard import OriginGuard
from edge.filters.path_aliases import USUAL_PATHS
from edge.filters.provider_boundary import CLIENT_HEADERS, ProviderResponseSanitizer
from edge.filters.provider_route.filter import ProviderRoute
from edge.filters.request_metrics import RequestMetrics
from edge.filters.router.filter import Router
from edge.filters.secret_reader import FilterConfigError
from edge.filters.upstream_rewrite.filter import UpstreamRewrite
from edge.filters.upstream_rewrite.options import Options as RewriteOptions
from edge.filters.upstream_rewrite.renames import declared_rules, read_renames
from praxis_frozen import Frozen

_CLASSES = {
    "access_log": "access_log.filter:AccessLog",
    "api_key_auth": "api_key_auth.filter:ApiKeyAuth",
    "body_limit": "body_limit.filter:BodyLimit",
    "circuit_breaker": "circuit_breaker.filter:CircuitBreaker",
    "concurrency_limit": "concurrency_limit.filter:ConcurrencyLimit",
    "cors": "cors.filter:Cors",
    "credential_inject": "credential_inject.filter:CredentialInject",
    "forwarded_headers": "forwarded_headers.filter:ForwardedHeaders",
    "grid_route": "grid_route.filter:GridRoute",
    "headers": "headers.filter:Headers",
    "intelligent_route": "grid_route.filter:GridRoute",
    "ip_acl": "ip_acl.filter:IpAcl",
    "json_body_field": "json_body_field.filter:JsonBodyField",
    "jwt_auth": "jwt_auth.filter:JwtAuth",
    "load_balancer": "load_balancer.filter:LoadBalancer",
    "mcp": "mcp.filter:Mcp",
    "model_authorization": "model_authorization.filter:ModelAuthorization",
    "peer_identity_trust": "peer_identity_trust.filter:PeerIdentityTrust",
    "provider_route": "provider_route.filter:ProviderRoute",
    "quota": "quota.filter:Quota",
    "rate_limit": "rate_limit.filter:RateLimit",
    "request_id": "request_id.filter:RequestId",
    "router": "router.filter:Router",
    "static_response": "static_response.filter:StaticResponse",
    "timeout": "timeout.filter:Timeout",
    "tracing": "tracing.filter:Tracing",
    "upstream_rewrite": "upstream_rewrite.filter:UpstreamRewrite",
    "usage": "usage.filter:Usage",
}


class _FilterTypes(Mapping[str, FilterType]):
    """The class of each filter by its name. It is imported when a configuration first uses it."""

    def __getitem__(self, name: str) -> FilterType:
        kind: FilterType = pkgutil.resolve_name(f"edge.filters.{_CLASSES[name]}")
        return kind

    def __iter__(self) -> Iterator[str]:
        return iter(_CLASSES)

    def __len__(self) -> int:
        return len(_CLASSES)


FILTERS = _FilterTypes()

_PROVIDER_FILTERS = (GridRoute, ProviderRoute, CredentialInject)
_COMMON = ("filter", "name", "conditions", "response_conditions", "failure_mode")


class LocatedStep(Frozen):
    """A chain step with the path of its entry in the configuration."""

    step: Step
    path: Path


class Inheritance(Frozen):
    """The limits that a configuration takes from other gateways.

    Attributes:
        by_listener: The limits of each listener that inherits any.
        by_chain: The same for each filter chain, which several listeners may share.
        complete: Returns a listener's steps with the filters that it lacks for its context's limits.
    """

    by_listener: Mapping[str, Limits]
    by_chain: Mapping[str, Limits]
    complete: Callable[[list[Step], FilterContext], list[Step]]


def build_chains(
    loaded: LoadedConfig, context: FilterContext, inheritance: Inheritance | None = None
) -> dict[str, Chain]:
    """Build a chain per listener. Raises ConfigRejected with every filter and ordering problem."""
    problems: list[ConfigProblem] = []
    located: dict[str, list[LocatedStep]] = {}
    for index, chain in enumerate(loaded.gateway.filter_chains):
        located[chain.name] = []
        renames = read_renames(loaded, chain.name)
        inherited = inheritance.by_chain.get(chain.name, NO_LIMITS) if inheritance else NO_LIMITS
        for at, (filter_id, entry) in enumerate(zip(filter_ids(chain), chain.filters, strict=True)):
            path: Path = ("filter_chains", index, "filters", at)
            own = replace(context, filter_id=filter_id, path=path, renames=renames)
            if not (entry.filter == "quota" and entry.conditions):  # such a quota neither shares nor inherits
                own = replace(own, inherited=inherited)
            step = _step(entry, path, loaded, own, problems)
            located[chain.name].append(LocatedStep(step, path))
    problems += _order_problems(loaded, located)
    problems += _route_problems(loaded, located, context)
    if problems:
        raise ConfigRejected(problems)
    chains = {}
    for listener in loaded.gateway.listeners:
        steps = [each.step for each in _listener_steps(listener, located)]
        if inheritance is not None and listener.name in inheritance.by_listener:
            renames = read_renames(loaded, listener.filter_chains[-1])
            own = replace(context, renames=renames, inherited=inheritance.by_listener[listener.name])
            steps = inheritance.complete(steps, own)
        chains[listener.name] = _chain(listener, steps, context)
    return chains


def filter_ids(chain: FilterChain) -> list[str]:
    """Return the IDs by which a chain's filters keep their state across reloads, such as `main/rate_limit#1`.

    Each has the filter's configured name, or else its type and its ordinal among the filters of that type.
    Its position would not work: inserting a filter before a rate limiter must not reset its buckets.
    """
    seen: Counter[str] = Counter()
    ids = []
    for entry in chain.filters:
        seen[entry.filter] += 1
        name = entry.name or f"{entry.filter}#{seen[entry.filter]}"
        ids.append(f"{chain.name}/{name}")
    return ids


def _step(
    entry: FilterEntry,
    path: Path,
    loaded: LoadedConfig,
    context: FilterContext,
    problems: list[ConfigProblem],
) -> Step:
    """Build the filter that a configuration *entry* describes, with its conditions, as a chain Step.

    Errors are appended to *problems*. A filter that cannot be built is replaced with a placeholder, so that
    the rest of the chain can still be checked.
    """
    document = loaded.document
    filter_ = _filter(entry, path, loaded, context, problems)
    reply_test = compile_reply(entry.response_conditions)
    may_process_responses = hasattr(filter_, "on_reply") or isinstance(filter_, PlaceholderFilter)
    if reply_test is not None and not may_process_responses:
        at = (*path, "response_conditions")
        problems.append(document.problem(at, f"{entry.filter} does not process responses"))
    applies = _applies(entry, serves_aliases=_serves_aliases(loaded))
    if not loaded.is_intact((*path, "conditions")):
        applies = applies or (lambda _: True)  # the condition is invalid, but the step is conditional
    return Step(entry.filter, filter_, applies, entry.failure_mode == "open", reply_test)


def _filter(
    entry: FilterEntry,
    path: Path,
    loaded: LoadedConfig,
    context: FilterContext,
    problems: list[ConfigProblem],
) -> Filter:
    kind = FILTERS.get(entry.filter)
    if kind is None:
        why = f"the filter {entry.filter!r} is not supported{did_you_mean(entry.filter, FILTERS)}"
        problems.append(loaded.document.problem((*path, "filter"), why))
        return PlaceholderFilter()
    read = validate_model(kind.config, entry.options, loaded.document, loaded.load_context, path, _COMMON)
    problems += read.problems
    if read.model is None:
        return PlaceholderFilter(kind)
    try:
        filter_ = kind.build(read.model, context)
    except FilterConfigError as unusable:
        at = (*path, *unusable.path)
        here = read.document.origin(at)
        if not any(out[: len(here)] == here for out in read.dropped):
            problems.append(read.document.problem(at, unusable.why))
        return PlaceholderFilter(kind)
    return PlaceholderFilter(kind) if read.dropped and "traits" not in vars(kind) else filter_


def _serves_aliases(loaded: LoadedConfig) -> bool:
    """Return whether the gateway routes by model, so that a path's alias may reach the same API."""
    entries = [entry for chain in loaded.gateway.filter_chains for entry in chain.filters]
    return any(FILTERS.get(entry.filter) in (GridRoute, ProviderRoute) for entry in entries)


def _applies(entry: FilterEntry, *, serves_aliases: bool) -> Callable[[Exchange], bool] | None:
    test = compile_request(entry.conditions)
    if test is None:
        return None

    def applies(exchange: Exchange) -> bool:
        request = exchange.request
        if test(request.method, request.path, request.fields):
            return True
        # An alias must not get past a key or a limit whose condition names the usual path.
        usual = USUAL_PATHS.get(request.path) if serves_aliases else None
        return usual is not None and test(request.method, usual, request.fields)

    return applies


def _chain(listener: Listener, steps: list[Step], context: FilterContext) -> Chain:
    """Build a listener's chain from *steps* and the built-in filters.

    Metrics come first, so that their `on_end` runs last.
    """
    for_peers = bool(steps) and steps[0].name == "peer_identity_trust"
    stripped = frozenset[bytes]()
    steps = _with_declared_renames(_with_key_grants(steps), context)
    if any(FILTERS.get(step.name) in _PROVIDER_FILTERS for step in steps):
        # Token counts and stream error events need an uncompressed response.
        stripped = CLIENT_HEADERS | {b"accept-encoding"}
        for step in steps:
            if isinstance(step.filter, ApiKeyAuth):  # it reads and then strips its own header
                stripped -= {b"x-api-key" if step.filter.is_bearer else step.filter.header}
            elif isinstance(step.filter, JwtAuth) and step.filter.followed_by is None:
                stripped -= {b"x-api-key"}
        if not for_peers and _admits_without_credential(steps):
            steps = [Step("origin_guard", OriginGuard()), *steps]
        steps = [*steps, Step("provider_boundary", ProviderResponseSanitizer())]
    own = [
        Step("request_metrics", RequestMetrics(listener.name, context.metrics)),
        Step("header_sanitizer", HeaderSanitizer(for_peers, stripped)),
    ]
    return Chain([*own, *steps])


def _with_key_grants(steps: list[Step]) -> list[Step]:
    if not any(isinstance(step.filter, ApiKeyAuth) and step.filter.limits for step in steps):
        return steps
    routers = [at for at, step in enumerate(steps) if "cluster" in step.filter.traits.writes]
    at = min(routers, default=len(steps))
    return [*steps[:at], Step("key_grants", KeyGrants()), *steps[at:]]


def _with_declared_renames(steps: list[Step], context: FilterContext) -> list[Step]:
    """Add the renames of InferenceProviders directly after routing, so that the chain's own replace them."""
    rules = list(declared_rules(context.topology.upstreams.values())) if context.topology else []
    routers = [at for at, step in enumerate(steps) if "cluster" in step.filter.traits.writes]
    if not rules or not routers:
        return steps
    at = routers[-1] + 1
    return [
        *steps[:at],
        Step("upstream_rewrite", UpstreamRewrite(RewriteOptions(clusters=rules))),
        *steps[at:],
    ]


def _admits_without_credential(steps: list[Step]) -> bool:
    for step in steps:
        if isinstance(step.filter, ApiKeyAuth):
            return step.filter.demo_tenant is not None
    return not any(step.name == "jwt_auth" for step in steps)


def _listener_steps(listener: Listener, located: Mapping[str, list[LocatedStep]]) -> list[LocatedStep]:
    return [step for name in listener.filter_chains for step in located.get(name, ())]


def _order_problems(
    loaded: LoadedConfig, located: Mapping[str, list[LocatedStep]]
) -> Iterator[ConfigProblem]:
    """Yield the filter ordering problems of each listener."""
    intact = {
        chain.name
        for index, chain in enumerate(loaded.gateway.filter_chains)
        if loaded.is_intact(("filter_chains", index), depth=2)  # no filter was dropped
    }
    for index, listener in enumerate(loaded.gateway.listeners):
        here: Path = ("listeners", index)
        if not intact.issuperset(listener.filter_chains) or not loaded.is_intact((*here, "filter_chains")):
            continue
        steps = _listener_steps(listener, located)
        mode: ClientCertMode = listener.tls.client_cert_mode if listener.tls else "none"
        if not loaded.is_intact((*here, "tls")):
            mode = "require"  # the real mode is unknown
        for problem in check_order([p.step for p in steps], mode):
            yield loaded.document.problem(steps[problem.at].path, f"{problem.why} (listener {listener.name})")


def _route_problems(
    loaded: LoadedConfig, located: Mapping[str, list[LocatedStep]], context: FilterContext
) -> Iterator[ConfigProblem]:
    """Yield a problem for each route of a `router` filter that names an undefined cluster."""
    for steps in located.values():
        for at in steps:
            if not isinstance(at.step.filter, Router):
                continue
            for name in dict.fromkeys(at.step.filter.clusters):
                if name in context.clusters:
                    continue
                why = f"no cluster {name!r}{did_you_mean(name, context.clusters)}"
                for path in _cluster_references(name, at, loaded):
                    yield loaded.document.problem(path, why)


def _cluster_references(cluster: str, router: LocatedStep, loaded: LoadedConfig) -> list[Path]:
    """Return the configuration paths at which *router* refers to *cluster*."""
    _, chain, _, at = router.path
    routes = loaded.gateway.filter_chains[int(chain)].filters[int(at)].options.get("routes")
    named = [
        (*router.path, "routes", index, "cluster")
        for index, route in enumerate(routes if isinstance(routes, list) else ())
        if isinstance(route, dict) and route.get("cluster") == cluster
    ]
    return named or [(*router.path, "routes")]
