"""The short form of the configuration: models, URLs and keys. `edge.config.short_expansion` expands it."""

import ipaddress
from collections.abc import Iterator, Mapping
from pathlib import PurePath
from typing import Annotated, Literal

from pydantic import Field, field_validator, model_validator

from edge.config.base_url import parse_base_url
from edge.config.expand import Address, FilePath
from edge.config.headers import HeaderName
from edge.config.jwt import Jwt
from edge.config.model import Admin, ListenerTls, Runtime
from edge.config.params import DropParams, SetParams
from edge.config.problems import Path, nearest
from edge.config.proxy_url import ProxySetting
from edge.config.spending import Budgets, Caps, Spending, limits_anyone
from edge.config.store import StoreOptions
from edge.config.strict import StrictModel, rule
from edge.config.values import AnyTenant, ModelName, Name, TenantName, VariableName, require_ip, split_address
from grid.contract.inference import MAX_REQUEST_BYTES, STREAM_KEEPALIVE_S, TIMEOUT_S
from grid.contract.overlay import MAX_CONCURRENCY, MAX_WEIGHT
from grid.contract.vendor_urls import missing_tls

QUOTA_WINDOWS_S = {"tokens_per_minute": 60, "tokens_per_day": 86_400}
BUDGETS = ("usd_per_day", "usd_per_month")
_MAX_SERVERS = 128  # with a fallback, the most attempts that grid_route makes

TokenLimits = dict[AnyTenant, Annotated[int, Field(ge=0, le=10**13)] | None]


def _require_value(given: object) -> object:
    """Reject an empty value, so that an unfinished line cannot turn keys or TLS off."""
    if not given:
        raise ValueError("needs a value")
    return given


class Server(StrictModel):
    """An OpenAI-compatible server or API. A bare URL is short for its `url`.

    url: the base URL. `/v1` is added unless the path has a version or ends in an endpoint such as
        `/chat/completions`. An Azure deployment's URL keeps its `?api-version=`.
    model: this server's name for the model, if it has its own.
    api_key_file: the file with this server's key. Without a key, none is sent.
    api_key_env: the environment variable with the key, in place of `api_key_file`.
    api_key_header: the header for the bare key, such as `x-api-key`; if unset `Authorization: Bearer`, or
        `api-key` with an `api-version`.
    ca_file: the CA for `https://`; the system's CAs if unset.
    weight: its share of the requests, relative to the other servers.
    max_concurrency: the requests that it runs at once. More go to another server, or wait. If its models
        set different numbers, each is held to its own, and all together to the highest.
    retry_when_busy: its refusals for load, or while it loads the model, prove that it did no work, so such a
        request goes to another server.
    freeze_check: true ends its waiting requests once it has answered nothing for 30 s; false sends it no
        check. If unset, an `http://` server with a second server or a fallback only loses new requests then.
    spending: its prices, and the most that may be spent on it for this model. If unset, a URL that
        `genai-prices` knows has the prices listed there. Under budgets, any other fallback or server with a
        key needs it.
    set_params: top-level fields that replace the client's, except in requests that only count tokens. An
        output limit such as `max_tokens` is a ceiling, and is sent under the name that the request's API has.
    default_params: top-level fields that are added where the client sent none, or null. An output limit
        is sent under the name that the request's API has.
    drop_params: top-level fields that are removed from JSON requests to it.
    request_usage: ask it for the usage of streams, which is otherwise estimated if it reports none. If
        unset, true for your `http://` servers, OpenAI, OpenRouter, DeepSeek, Azure's v1 API and whatever
        has a price. A request that is refused for this is sent again without it.
    forward_headers: further client headers to pass on. A fallback, or a server with a key, gets only
        the APIs' own.
    proxy: for `https://`, the `http://` proxy to tunnel through, `environment` or `none`. If unset,
        HTTPS_PROXY applies, except to a server with a `ca_file`.
    """

    url: Address
    model: ModelName | None = None
    api_key_file: FilePath | None = None
    api_key_env: VariableName | None = None
    api_key_header: HeaderName | None = None
    ca_file: FilePath | None = None
    weight: Annotated[int, Field(ge=1, le=MAX_WEIGHT)] = 1
    max_concurrency: Annotated[int, Field(ge=1, le=MAX_CONCURRENCY)] | None = None
    retry_when_busy: bool = False
    freeze_check: bool | None = None
    spending: Spending | None = None
    set_params: SetParams = Field(default_factory=dict)
    default_params: SetParams = Field(default_factory=dict)
    drop_params: DropParams = Field(default_factory=list)
    request_usage: bool | None = None
    forward_headers: list[HeaderName] = Field(default_factory=list, max_length=100)
    proxy: ProxySetting | None = None

    @model_validator(mode="before")
    @classmethod
    def _expand_shorthand(cls, given: object) -> object:
        if isinstance(given, list):
            raise ValueError("must be one URL or one mapping with a url, not a list")
        if isinstance(given, dict) and "api_key" in given:
            raise ValueError("must not contain api_key: set api_key_file or api_key_env")
        return {"url": given} if isinstance(given, str) else given

    _require_values = field_validator("api_key_file", "api_key_env", "spending", mode="before")(
        _require_value
    )

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        parse_base_url(url)
        if why := missing_tls(url):
            raise ValueError(why)
        return url

    @property
    def has_key(self) -> bool:
        return bool(self.api_key_file or self.api_key_env)

    @rule
    def _check_key_and_ca(self) -> None:
        if self.api_key_file and self.api_key_env:
            raise ValueError("takes only one of api_key_file, api_key_env")
        if self.api_key_header and not (self.api_key_file or self.api_key_env):
            raise ValueError("api_key_header needs api_key_file or api_key_env")
        if self.ca_file and not parse_base_url(self.url).is_tls:
            raise ValueError("ca_file needs an https:// URL")
        if self.proxy and not parse_base_url(self.url).is_tls:
            raise ValueError("proxy needs an https:// URL")


class Fallback(Server):
    """A third party's API. It has the settings of a server."""

    @rule
    def _check_unchecked(self) -> None:
        if self.freeze_check:
            raise ValueError("freeze_check is only for servers: a fallback is never checked")


class Model(StrictModel):
    """A model that clients can ask for.

    name: its name in requests and at `/v1/models`.
    model: its name at the servers and the fallback that set none; `name` if unset.
    servers: the servers that share its requests, up to 128. The one that can start soonest gets the next.
    fallback: the API that serves while all `servers` are down or failing.
    context_length: the tokens that fit in its context, which `/v1/models` tells clients.
    """

    name: ModelName
    model: ModelName | None = None
    servers: Annotated[list[Server], Field(min_length=1, max_length=_MAX_SERVERS)]
    fallback: Fallback | None = None
    context_length: Annotated[int, Field(ge=1, le=10**9)] | None = None

    def upstreams(self) -> Iterator[tuple[Path, Server]]:
        """Yield the model's servers and then its fallback, each with its YAML path within the model."""
        for at, server in enumerate(self.servers):
            yield ("servers", at), server
        if self.fallback is not None:
            yield ("fallback",), self.fallback

    @property
    def has_prices(self) -> bool:
        return any(server.spending for _, server in self.upstreams())

    def name_at(self, server: Server) -> str:
        return server.model or self.model or self.name


class ShortForm(StrictModel):
    """The root of a file that has `models` in place of listeners, filter chains and clusters.

    models: the models that the gateway serves.
    listen: the literal `ip:port` on which it accepts requests.
    keys_file: the clients' hashed keys, which `praxis-edge key create` writes. Required unless `listen` is
        loopback or `jwt` is set.
    jwt: accept the tokens of an identity provider, beside any keys.
    on_store_failure: if unset, paid requests under a limit in USD get 503 while the `store` is down, and each
        gateway counts tokens on its own. `reject` also refuses under token limits. `local` lets each gateway
        spend its share of the USD that were left, on top of what those with the store spend.
    allow_anonymous: serve any address without `keys_file` or `jwt`.
    tokens_per_minute, tokens_per_day: the input and output tokens that each tenant may use: a number, or
        numbers by tenant with a `default`. Null in that mapping is unlimited.
    usd_per_day, usd_per_month: the USD that each tenant may spend on all models together: a number, or
        numbers by tenant with a `default`. Null in that mapping is unlimited.
    accounts: caps by name, each for all servers and fallbacks whose `spending` names that `account`.
    fallback_when_busy: also use a fallback while all servers are full, slow to start streams or shed load.
    fallback_when_too_long: also use a fallback for a prompt that does not fit in the servers' context.
    route_headers: name the server that answered, in the response headers `x-praxis-site` (`local` or
        `fallback`) and `x-praxis-server` (its host and port).
    prefix_affinity: prefer the server that has the opening of a request's prompt in its cache. If unset,
        it applies to requests of 1 KiB or more; `true` includes shorter ones.
    prefix_scopes: a scope's name for each tenant that may share cached prompts with the others of that scope.
        Any other tenant's prompts match only its own.
    timeout_secs: seconds allowed for a place in the queue or under a cap, for the answer to start, between
        its parts, and to finish after SIGTERM.
    max_request_bytes: a request body of more bytes gets 413. Each body is held in memory.
    usage_file: the file that keeps usage across restarts. If unset, it is beside this file, with the ending
        `.usage.db`. Null keeps none.
    stream_keepalive_secs: seconds of silence after which a stream gets a comment line, so that proxies in
        front of the gateway keep it open. Null sends none.
    keepalive_before_headers: also while a stream waits in the queue or for a server's headers. It then has
        status 200, so a later failure becomes an error event, which SDKs do not retry.
    allow_origins: the web pages that may call the gateway, such as `https://app.example`.
    """

    models: Annotated[list[Model], Field(min_length=1, max_length=1024)]
    listen: Address = "127.0.0.1:4000"
    keys_file: FilePath | None = None
    jwt: Jwt | None = None
    allow_anonymous: bool = False
    tokens_per_minute: TokenLimits | None = None
    tokens_per_day: TokenLimits | None = None
    usd_per_day: Budgets = None
    usd_per_month: Budgets = None
    accounts: dict[Name, Caps] = Field(default_factory=dict, max_length=1024)
    fallback_when_busy: bool = False
    fallback_when_too_long: bool = False
    route_headers: bool = False
    prefix_affinity: bool | None = None
    prefix_scopes: dict[AnyTenant, TenantName] = Field(default_factory=dict)
    timeout_secs: Annotated[int, Field(ge=1, le=3600)] = TIMEOUT_S
    max_request_bytes: Annotated[int, Field(ge=1, le=1 << 30)] = MAX_REQUEST_BYTES
    usage_file: FilePath | None = None
    stream_keepalive_secs: Annotated[int, Field(ge=1, le=3600)] | None = STREAM_KEEPALIVE_S
    keepalive_before_headers: bool = False
    allow_origins: list[str] = Field(default_factory=list, max_length=1000)
    tls: ListenerTls | None = None
    admin: Admin | None = None
    store: StoreOptions | None = None
    on_store_failure: Literal["local", "reject"] | None = None
    runtime: Runtime | None = None

    @property
    def has_budgets(self) -> bool:
        """Whether any tenant has a budget."""
        return limits_anyone(self.usd_per_day) or limits_anyone(self.usd_per_month)

    _require_ip = field_validator("listen")(require_ip)

    _require_values = field_validator("keys_file", "jwt", "tls", mode="before")(_require_value)

    @field_validator(*QUOTA_WINDOWS_S, mode="before")
    @classmethod
    def _expand_limit(cls, given: object) -> object:
        if type(given) is int:
            return {"default": given}
        if given is not None and not isinstance(given, dict):
            raise ValueError("must be a whole number such as 1000000, or numbers by tenant")
        return given


def default_usage_file(config: str) -> str:
    """Return the default name of the usage file: the stem of *config*, followed by `.usage.db`.

    Gateways whose configurations are in one directory therefore each have their own file.
    """
    return f"{PurePath(config).stem}.usage.db"


def is_short_form(value: object) -> bool:
    """Return whether a parsed file is in the short form, which has `models` and no `listeners`.

    A misspelt `models`, or a top-level `listen` or `keys_file`, also counts, so that the file gets the short
    form's errors.
    """
    return (
        isinstance(value, Mapping)
        and "listeners" not in value
        and any(key in ("listen", "keys_file") or nearest(key, ("models",)) for key in value)
    )


def conflicts(short: ShortForm) -> Iterator[tuple[Path, str]]:
    """Yield the path and error message of each short-form setting that conflicts with another."""
    is_loopback = ipaddress.ip_address(split_address(short.listen)[0]).is_loopback
    has_tenants = bool(short.keys_file or short.jwt)
    if not (has_tenants or short.allow_anonymous or is_loopback):
        yield ("listen",), "is open to other machines: set keys_file, or allow_anonymous: true"
    if has_tenants and short.allow_anonymous:
        yield ("allow_anonymous",), "cannot be combined with keys_file or jwt"
    for name in QUOTA_WINDOWS_S:
        limits = getattr(short, name)
        if limits is not None and not has_tenants:
            yield (name,), "needs keys_file, whose keys identify the tenants, or jwt"
        if limits is not None and "default" not in limits:
            yield (name,), "needs a default for the other tenants; null is unlimited"
    for name in ("fallback_when_busy", "fallback_when_too_long"):
        if getattr(short, name) and not any(model.fallback for model in short.models):
            yield (name,), "needs a model with a fallback"
    if short.prefix_scopes and (short.prefix_affinity is False or not has_tenants):
        yield (
            ("prefix_scopes",),
            "needs prefix_affinity, and keys_file, whose keys identify the tenants, or jwt",
        )
    if short.keepalive_before_headers and short.stream_keepalive_secs is None:
        yield ("keepalive_before_headers",), "needs stream_keepalive_secs"
    yield from _money_conflicts(short)
    names = set[str]()
    for index, model in enumerate(short.models):
        if model.name in names:
            yield ("models", index, "name"), f"{model.name!r} appears twice: list its servers in one entry"
        if "*" in model.name:
            yield ("models", index, "name"), "'*' is not a wildcard: give each model an entry"
        names.add(model.name)
        yield from ((("models", index, *path), "appears twice in this model") for path in _repeats(model))


def _money_conflicts(short: ShortForm) -> Iterator[tuple[Path, str]]:
    for name in BUDGETS:
        if getattr(short, name) and not (short.keys_file or short.jwt):
            yield (name,), "needs keys_file, whose keys identify the tenants, or jwt"
    counts_money = short.has_budgets or any(model.has_prices for model in short.models)
    if counts_money and short.usage_file is None and "usage_file" in short.model_fields_set:
        yield ("usage_file",), "is needed for spending, or a restart would forget what was spent"


def _repeats(model: Model) -> Iterator[Path]:
    seen = set[object]()
    for path, server in model.upstreams():
        identity = parse_base_url(server.url), model.name_at(server), server.api_key_file, server.api_key_env
        if identity in seen:
            yield path
        seen.add(identity)
