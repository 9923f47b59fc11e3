"""Expand the short form into a full configuration, and remember which line each part came from.

The result is plain values that are validated and built like a written file, so the two forms cannot behave
differently. Each server is a cluster and a static candidate of `grid_route`; a fallback is an external one.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from edge.config.base_url import parse_base_url
from edge.config.document import YamlDocument
from edge.config.problems import ConfigProblem, Path
from edge.config.short_form import QUOTA_WINDOWS_S, Server, ShortForm

Plain = dict[str, Any]

_SITE = "local"
_ATTEMPTS_S = 120  # 15 servers may each use up the connect timeout of 5 s before the fallback's turn
# Without probes, a host that is switched off would cost one request in every second the connect timeout.
_HEALTH_CHECK = {
    "type": "tcp",
    "interval_ms": 3000,
    "timeout_ms": 2500,
    "healthy_threshold": 1,
    "unhealthy_threshold": 2,
}
_MAX_QUEUED = 4096
# Other paths would lend the upstream's key for fine-tuning, batches or loading adapters.
_INFERENCE_PATHS = (
    "/v1/chat/completions",
    "/v1/completions",
    "/v1/embeddings",
    "/v1/responses",
    "/v1/responses/compact",
    "/v1/responses/input_tokens",
    "/v1/messages",
    "/v1/messages/count_tokens",
    "/v1/rerank",
    "/v1/moderations",
    "/v1/audio/speech",
    "/v1/audio/transcriptions",
    "/v1/audio/translations",
    "/v1/images/generations",
    "/v1/images/edits",
)
_NO_ROUTE = {
    "message": "No such endpoint. The base URL ends in /v1.",
    "type": "invalid_request_error",
    "param": None,
    "code": "no_route",
}


@dataclass(slots=True)
class ExpandedDocument(YamlDocument):
    """A short file whose `value` is its expansion. `sources` maps paths in that to paths in the file."""

    sources: dict[Path, Path] = field(default_factory=dict)

    def problem(self, path: Path, why: str) -> ConfigProblem:
        for end in range(len(path), -1, -1):
            source = self.sources.get(path[:end])
            if source is not None:
                inner = (*source, *path[end:])
                path = inner if inner in self.positions else source
                break
        return YamlDocument.problem(self, path, why)


@dataclass(frozen=True, slots=True)
class _From:
    """A generated value, with the path of the setting that is to blame for its problems."""

    source: Path
    value: object


@dataclass(slots=True)
class _Upstream:
    """A cluster. Models that use one server with one key share it, and so its count of requests.

    models: the server's name for each model.
    has_backup: a model can do without it, so it is worth taking out of service when it fails.
    is_retried: an entry for it has `retry_when_busy`.
    """

    name: str
    server: Server
    source: Path
    models: dict[str, str] = field(default_factory=dict)
    has_backup: bool = False
    is_retried: bool = False


def expand_short_form(short: ShortForm, document: YamlDocument) -> ExpandedDocument:
    """Return the full configuration that *short*, read from *document*, stands for."""
    upstreams, candidates = _upstreams(short)
    copied = {
        name: _From((name,), section.model_dump(mode="json", exclude_unset=True))
        for name in ("tls", "admin", "store", "runtime")
        if (section := getattr(short, name)) is not None
    }
    listener: Plain = {"name": "main", "address": _From(("listen",), short.listen), "filter_chains": ["main"]}
    if "tls" in copied:
        listener["tls"] = copied.pop("tls")
    filters = [*_admission(short), _route(short, upstreams, candidates), *_forwarding(upstreams)]
    full = {
        "listeners": [listener],
        "filter_chains": [{"name": "main", "filters": filters}],
        "clusters": [_cluster(upstream, short.timeout_secs) for upstream in upstreams],
        "shutdown_timeout_secs": short.timeout_secs,
        **copied,
    }
    sources: dict[Path, Path] = {}
    value = _unwrap(_From(("models",), full), (), sources)
    return ExpandedDocument(document.file, document.text, value, document.positions, sources=sources)


def _upstreams(short: ShortForm) -> tuple[list[_Upstream], list[Plain]]:
    """Return the clusters, and a candidate for each use of one."""
    found: dict[object, _Upstream] = {}
    candidates: list[Plain] = []
    names = Counter[str]()
    for index, model in enumerate(short.models):
        uses = Counter[object]()  # a cluster has one name for each model, so a second name needs another
        for path, server in model.upstreams():
            url = parse_base_url(server.url)
            identity = url, server.api_key_file, server.api_key_env, server.api_key_header, server.ca_file
            uses[identity] += 1
            key = identity, uses[identity]
            if key not in found:
                name = f"{re.sub(r'[^a-z0-9.-]', '_', url.host)[:200]}-{url.port}"
                names[name] += 1
                name += f".{names[name]}" if names[name] > 1 else ""
                found[key] = _Upstream(name, server, ("models", index, *path))
            upstream, is_fallback = found[key], server is model.fallback
            upstream.models[model.name] = model.name_at(server)
            upstream.has_backup |= not is_fallback and (model.fallback is not None or len(model.servers) > 1)
            upstream.is_retried |= server.retry_when_busy
            candidates.append(
                {
                    "name": model.name,
                    "site": "fallback" if is_fallback else _SITE,
                    "cluster": upstream.name,
                    "external": is_fallback,
                    **server.model_dump(include={"weight", "max_concurrency"}, exclude_defaults=True),
                }
            )
    return list(found.values()), candidates


def _admission(short: ShortForm) -> Iterator[Plain]:
    """Yield the filters that run before routing."""
    yield {"filter": "request_id"}
    yield {"filter": "access_log"}
    if short.keys_file:
        yield {"filter": "api_key_auth", "file": _From(("keys_file",), short.keys_file)}
    served = [{"path": path, "methods": ["POST"]} for path in _INFERENCE_PATHS]
    served.append({"path_prefix": "/v1/models", "methods": ["GET", "HEAD"]})
    yield {
        "filter": "static_response",
        "conditions": [{"unless": match} for match in served],
        "status": 404,
        "headers": [{"name": "Content-Type", "value": "application/json"}],
        "body": json.dumps({"error": _NO_ROUTE}),
    }
    yield {"filter": "json_body_field", "field": "model", "header": "X-Model"}
    for name, window_s in QUOTA_WINDOWS_S.items():
        if limits := getattr(short, name):
            tenants = {tenant: {"tokens": tokens} for tenant, tokens in limits.items()}
            quota = {"filter": "quota", "name": name, "window_secs": window_s}
            yield quota | {"default": tenants.pop("default")} | ({"tenants": tenants} if tenants else {})


def _route(short: ShortForm, upstreams: list[_Upstream], candidates: list[Plain]) -> Plain:
    route = {
        "filter": "grid_route",
        "local_site": _SITE,
        "spread": "least_request",
        "spill_to_external": short.fallback_when_busy,
        "session_affinity": {"enabled": True},
        "prefix_affinity": short.prefix_affinity,
        "max_attempts": max(len(model.servers) for model in short.models) + 1,
        "attempts_secs": _ATTEMPTS_S,
    }
    if any("max_concurrency" in candidate for candidate in candidates):
        route["queue"] = {"timeout_secs": short.timeout_secs, "max_requests": _MAX_QUEUED}
    retried = [each.name for each in upstreams if each.is_retried]
    if retried:
        route["retry_when_busy"] = retried
    return route | {"candidates": candidates}


def _forwarding(upstreams: list[_Upstream]) -> Iterator[Plain]:
    """Yield the filters that run for each attempt."""
    keyed = [each for each in upstreams if each.server.api_key_file or each.server.api_key_env]
    if keyed:
        yield {"filter": "credential_inject", "credentials": [_credential(each) for each in keyed]}
    yield {"filter": "upstream_rewrite", "clusters": [_rewrite(each) for each in upstreams]}
    yield {"filter": "load_balancer"}


def _credential(upstream: _Upstream) -> Plain:
    server, credential = upstream.server, Plain(name=upstream.name, clusters=[upstream.name])
    if server.api_key_file:
        credential["file"] = _From((*upstream.source, "api_key_file"), server.api_key_file)
    else:
        credential["env"] = _From((*upstream.source, "api_key_env"), server.api_key_env)
    if server.api_key_header and server.api_key_header.lower() != "authorization":
        credential |= {"strategy": "api_key", "header": server.api_key_header}
    return credential


def _rewrite(upstream: _Upstream) -> _From:
    path = parse_base_url(upstream.server.url).path
    rewrite: Plain = {"name": upstream.name, "strip_prefix": "/v1", "add_prefix": path}
    if renamed := {ours: theirs for ours, theirs in upstream.models.items() if ours != theirs}:
        rewrite["models"] = renamed
    return _From(upstream.source, rewrite)


def _cluster(upstream: _Upstream, timeout_s: int) -> _From:
    url, ca_file = parse_base_url(upstream.server.url), upstream.server.ca_file
    cluster: Plain = {
        "name": upstream.name,
        "endpoints": [url.address],
        "host": url.authority,
        "first_byte_timeout_ms": timeout_s * 1000,
        "read_timeout_ms": timeout_s * 1000,  # a stream's headers can come long before its first token
    }
    if ca_file:
        cluster["tls"] = _From((*upstream.source, "ca_file"), {"sni": url.host, "ca": {"ca_path": ca_file}})
    elif url.is_tls:
        cluster["tls"] = {"sni": url.host}
    if upstream.has_backup:
        cluster["health_check"] = _HEALTH_CHECK
    return _From(upstream.source, cluster)


def _unwrap(value: object, path: Path, sources: dict[Path, Path]) -> object:
    """Return a plain copy of *value*, and add its `_From` marks to *sources*."""
    if isinstance(value, _From):
        sources[path], value = value.source, value.value
    if isinstance(value, dict):
        return {key: _unwrap(inner, (*path, key), sources) for key, inner in value.items()}
    if isinstance(value, list):
        return [_unwrap(inner, (*path, at), sources) for at, inner in enumerate(value)]
    return value
