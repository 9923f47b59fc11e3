"""Convert the servers of a short-form gateway configuration to upstream clusters and filters.

The filters prepare a request for each of the servers.
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from edge.config.base_url import parse_base_url
from edge.config.headers import API_HEADERS
from edge.config.problems import Path
from edge.config.proxy_url import FROM_ENVIRONMENT
from edge.config.short_form import Server, ShortForm
from grid.contract.inference import ALIVE_PATH
from praxis_frozen import Frozen

Plain = dict[str, Any]

SITE = "local"
# Without probes, a host that is switched off would cost one request in every second the connect timeout.
_HEALTH_CHECK = {
    "type": "tcp",
    "interval_ms": 3000,
    "timeout_ms": 2500,
    "healthy_threshold": 1,
    "unhealthy_threshold": 2,
}
_TRACE_HEADERS = ("traceparent", "tracestate")
# These APIs are known to accept `stream_options`, so they are asked for token usage even without prices.
# Others may refuse the field, as Mistral and Databricks do.
_TAKE_STREAM_OPTIONS = ("api.deepseek.com", "api.openai.com", "openrouter.ai")


class Sourced(Frozen):
    """A value generated from the short form, with the path of the user's setting that it came from.

    Errors in the value are reported at that setting's line.
    """

    source: Path
    value: object


@dataclass(slots=True)
class Upstream:
    """A server of the short form, which becomes one cluster.

    Models that use the same server with the same key share the cluster, and so its count of requests.

    entries, sources: by model, the server entry in the file, and that entry's path.
    models: the server's name for each model.
    has_backup: true if a model lists it in `servers`, and has another server or a fallback. Only then is it
        health-checked, since its requests have somewhere else to go.
    is_fallback, is_server: true if some model lists this server as its `fallback`, or among its `servers`.
    """

    name: str
    server: Server
    source: Path
    entries: dict[str, Server] = field(default_factory=dict)
    sources: dict[str, Path] = field(default_factory=dict)
    models: dict[str, str] = field(default_factory=dict)
    has_backup: bool = False
    is_fallback: bool = False
    is_server: bool = False

    @property
    def has_key(self) -> bool:
        return self.server.has_key

    @property
    def account(self) -> str:
        """The server's address and the source of its key. Unlike `name`, no other server affects it."""
        url = parse_base_url(self.server.url)
        # The whole path counts, because mounted secrets often differ only in their folders.
        key_source = self.server.api_key_env or self.server.api_key_file or ""
        return f"{url.authority}{url.path} {key_source}".rstrip()

    @property
    def is_retried(self) -> bool:
        return any(entry.retry_when_busy for entry in self.entries.values())

    @property
    def freeze_check(self) -> Plain | None:
        """The cluster's `freeze_check`, if it has one. One entry with `freeze_check: false` turns it off."""
        stated = [entry.freeze_check for entry in self.entries.values() if entry.freeze_check is not None]
        url = parse_base_url(self.server.url)
        is_checked = all(stated) if stated else self.has_backup and not url.is_tls
        return {"path": url.path + ALIVE_PATH, "ends_requests": bool(stated)} if is_checked else None

    @property
    def is_asked_for_usage(self) -> bool:
        """Whether streaming requests to this server ask it to report token usage, even without a price.

        If any of its entries sets `request_usage`, all that do must be true. Otherwise this holds for the
        APIs known to accept `stream_options`, and for a plain `http://` server that is listed in `servers`.
        """
        stated = [entry.request_usage for entry in self.entries.values() if entry.request_usage is not None]
        if stated:
            return all(stated)
        url = parse_base_url(self.server.url)
        is_azure_v1 = url.host.endswith(".azure.com") and url.path == "/openai/v1"
        return url.host in _TAKE_STREAM_OPTIONS or is_azure_v1 or (self.is_server and not url.is_tls)


def find_upstreams(short: ShortForm) -> tuple[list[Upstream], list[Plain]]:
    """Return the distinct servers of a short-form configuration, and the candidates that route to them.

    There is one `grid_route` candidate for each entry in a model's `servers`, and one for its `fallback`.
    """
    found: dict[object, Upstream] = {}
    candidates: list[Plain] = []
    names = Counter[str]()
    for index, model in enumerate(short.models):
        uses = Counter[object]()  # a cluster has one name for each model, so a second name needs another
        for path, server in model.upstreams():
            url = parse_base_url(server.url)
            credential = (server.api_key_file, server.api_key_env, server.api_key_header)
            identity = (url, credential, server.ca_file, server.proxy)
            uses[identity] += 1
            key = identity, uses[identity]
            if key not in found:
                name = f"{re.sub(r'[^a-z0-9.-]', '_', url.host)[:200]}-{url.port}"
                names[name] += 1
                name += f".{names[name]}" if names[name] > 1 else ""
                found[key] = Upstream(name, server, ("models", index, *path))
            upstream, is_fallback = found[key], server is model.fallback
            upstream.entries[model.name] = server
            upstream.sources[model.name] = ("models", index, *path)
            upstream.models[model.name] = model.name_at(server)
            upstream.has_backup |= not is_fallback and (model.fallback is not None or len(model.servers) > 1)
            upstream.is_fallback |= is_fallback
            upstream.is_server |= not is_fallback
            candidates.append(
                {
                    "name": model.name,
                    "site": "fallback" if is_fallback else SITE,
                    "cluster": upstream.name,
                    "external": is_fallback,
                    **server.model_dump(include={"weight", "max_concurrency"}, exclude_defaults=True),
                }
            )
    return list(found.values()), candidates


def forwarding_filters(upstreams: list[Upstream]) -> Iterator[Plain]:
    """Yield the configuration of the filters that run after routing, and send a request upstream.

    They rewrite the request for its server, then add the server's API key, and then pick an endpoint.
    """
    yield {
        "filter": "upstream_rewrite",
        "clusters": [_rewrite(each) for each in upstreams],
        "allow_background": False,
        "replace_aliases": True,
    }
    keyed = [each for each in upstreams if each.has_key]
    if keyed:
        yield {"filter": "credential_inject", "credentials": [_credential(each) for each in keyed]}
    yield {"filter": "load_balancer"}


def cluster_of(upstream: Upstream, timeout_s: int) -> Sourced:
    """Return the `clusters` entry of the full configuration for one server of the short form."""
    server, url = upstream.server, parse_base_url(upstream.server.url)
    cluster: Plain = {
        "name": upstream.name,
        "endpoints": [url.address],
        "host": url.authority,
        "first_byte_timeout_ms": timeout_s * 1000,
        "read_timeout_ms": timeout_s * 1000,  # a stream's headers can come long before its first token
    }
    if server.ca_file:
        tls = {"sni": url.host, "ca": {"ca_path": server.ca_file}}
        cluster["tls"] = Sourced((*upstream.source, "ca_file"), tls)
    elif url.is_tls:
        cluster["tls"] = {"sni": url.host}
    is_on_the_internet = upstream.is_fallback or not server.ca_file
    if url.is_tls and (server.proxy or is_on_the_internet):
        cluster["proxy"] = server.proxy or FROM_ENVIRONMENT
    if upstream.has_backup:
        cluster["health_check"] = _HEALTH_CHECK
    if upstream.freeze_check:  # the kernel accepts connections for a frozen process too
        cluster["freeze_check"] = upstream.freeze_check
    return Sourced(upstream.source, cluster)


def _credential(upstream: Upstream) -> Plain:
    server, credential = upstream.server, Plain(name=upstream.name, clusters=[upstream.name])
    if server.api_key_file:
        credential["file"] = Sourced((*upstream.source, "api_key_file"), server.api_key_file)
    else:
        credential["env"] = Sourced((*upstream.source, "api_key_env"), server.api_key_env)
    header = server.api_key_header or ("api-key" if parse_base_url(server.url).query else "authorization")
    if header.lower() != "authorization":
        credential |= {"strategy": "api_key", "header": header}
    return credential


def _rewrite(upstream: Upstream) -> Sourced:
    url = parse_base_url(upstream.server.url)
    rewrite: Plain = {"name": upstream.name, "strip_prefix": "/v1", "add_prefix": url.path}
    if url.query:
        rewrite["query"] = url.query
    renamed = {ours: theirs for ours, theirs in upstream.models.items() if ours != theirs}
    if renamed:
        rewrite["models"] = renamed
    params: dict[str, Plain] = {}
    headers = [*API_HEADERS] if upstream.is_fallback else [*API_HEADERS, *_TRACE_HEADERS]
    for model, entry in upstream.entries.items():
        headers += entry.forward_headers
        if entry.set_params or entry.drop_params:
            params[model] = {"set": entry.set_params, "drop": entry.drop_params}
        if entry.default_params:
            params.setdefault(model, {})["default"] = entry.default_params
    if params:
        rewrite["params"] = params
    if upstream.is_fallback or upstream.has_key:
        rewrite["keep_headers"] = list(dict.fromkeys(headers))
    return Sourced(upstream.source, rewrite)
