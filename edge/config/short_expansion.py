"""Expand the short form into a full configuration, and remember which line each part came from.

The result is plain values that are validated and built like a written file, so the two forms cannot behave
differently. Each server is a cluster and a static candidate of `grid_route`; a fallback is an external one.
"""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import PurePath

from edge.config.document import YamlDocument
from edge.config.jwt import Jwt
from edge.config.problems import ConfigProblem, Path
from edge.config.proxy_url import FROM_ENVIRONMENT
from edge.config.short_billing import billed_models
from edge.config.short_form import BUDGETS, QUOTA_WINDOWS_S, ShortForm, default_usage_file
from edge.config.short_upstreams import (
    SITE,
    Plain,
    Sourced,
    Upstream,
    cluster_of,
    find_upstreams,
    forwarding_filters,
)
from grid.contract.inference import INFERENCE_PATHS, PATH_ALIASES, PREFIX_MIN_BYTES

_MIN_ATTEMPTS_S = 120
_ATTEMPT_S = 8  # every server may use up the connect timeout of 5 s before the fallback's turn
_MAX_QUEUED = 4096
_SPEND_PATH = "/v1/spend"
_MODERATION_PATH = "/v1/moderations"
_DEFAULT_MODERATION = "omni-moderation-latest"
_NO_ROUTE = "No such endpoint. The base URL ends in /v1."
_NO_RETRIEVAL = (
    "This gateway does not retrieve, cancel or delete responses. To continue one, send previous_response_id."
)


@dataclass(slots=True)
class ExpandedDocument(YamlDocument):
    """A short-form file whose `value` is the expanded configuration.

    `sources` maps paths in the expansion to paths in the file.
    """

    sources: dict[Path, Path] = field(default_factory=dict)

    def problem(self, path: Path, why: str) -> ConfigProblem:
        for end in range(len(path), -1, -1):
            source = self.sources.get(path[:end])
            if source is not None:
                inner = (*source, *path[end:])
                path = inner if inner in self.positions else source
                break
        return YamlDocument.problem(self, path, why)


def expand_short_form(short: ShortForm, document: YamlDocument, folder: PurePath) -> ExpandedDocument:
    """Expand the short-form configuration *short* into the equivalent full configuration.

    *document* is the parsed file, whose positions are kept for error messages. *folder* is its directory,
    where the usage file goes by default.
    """
    upstreams, candidates = find_upstreams(short)
    copied = {
        name: Sourced((name,), section.model_dump(mode="json", exclude_unset=True))
        for name in ("tls", "admin", "store", "runtime")
        if (section := getattr(short, name)) is not None
    }
    listener: Plain = {
        "name": "main",
        "address": Sourced(("listen",), short.listen),
        "filter_chains": ["main"],
    }
    if "tls" in copied:
        listener["tls"] = copied.pop("tls")
    if short.stream_keepalive_secs is not None:
        listener["stream_keepalive_ms"] = short.stream_keepalive_secs * 1000
    if short.keepalive_before_headers:
        listener["keepalive_before_headers"] = True
    filters = [
        *_admission(short),
        _route(short, upstreams, candidates),
        _usage(short, upstreams, str(folder / default_usage_file(document.file))),
        *forwarding_filters(upstreams),
    ]
    full = {
        "listeners": [listener],
        "filter_chains": [{"name": "main", "filters": filters}],
        "clusters": [cluster_of(upstream, short.timeout_secs) for upstream in upstreams],
        "body_limits": {"max_request_bytes": short.max_request_bytes},
        "shutdown_timeout_secs": short.timeout_secs,
        **copied,
    }
    sources: dict[Path, Path] = {}
    value = _unwrap(Sourced(("models",), full), (), sources)
    return ExpandedDocument(document.file, document.text, value, document.positions, sources=sources)


def _admission(short: ShortForm) -> Iterator[Plain | Sourced]:
    """Yield the configuration of the filters that run before routing, such as logging, auth and quotas."""
    yield {"filter": "request_id"}
    yield {"filter": "access_log"}
    if short.allow_origins:
        yield {"filter": "cors", "allow_origins": Sourced(("allow_origins",), short.allow_origins)}
    if short.jwt:
        yield Sourced(("jwt",), _jwt_auth(short.jwt, allow_api_keys=bool(short.keys_file)))
    if short.keys_file:
        yield {"filter": "api_key_auth", "file": Sourced(("keys_file",), short.keys_file)}
    served = [{"path": path, "methods": ["POST"]} for path in (*INFERENCE_PATHS, *PATH_ALIASES)]
    served.append({"path_prefix": "/v1/models", "methods": ["GET", "HEAD"]})
    if _has_usage_file(short):
        served.append({"path": _SPEND_PATH, "methods": ["GET"]})
    unserved = [{"unless": match} for match in served]
    yield _not_found([{"when": {"path_prefix": "/v1/responses/"}}, *unserved], _NO_RETRIEVAL)
    yield _not_found(unserved, _NO_ROUTE)
    yield {
        "filter": "json_body_field",
        "field": "model",
        "header": "X-Model",
        "max_body_bytes": short.max_request_bytes,
        "default_models": _default_models(short),
    }
    for name, window_s in QUOTA_WINDOWS_S.items():
        if limits := getattr(short, name):
            tenants = {tenant: {"tokens": tokens} for tenant, tokens in limits.items()}
            quota = {"filter": "quota", "name": name, "window_secs": window_s, "request_usage": False}
            quota |= short.model_dump(include={"on_store_failure"}, exclude_defaults=True)
            yield quota | {"default": tenants.pop("default")} | ({"tenants": tenants} if tenants else {})


def _not_found(conditions: Sequence[object], message: str) -> Plain:
    error = {"message": message, "type": "invalid_request_error", "param": None, "code": "no_route"}
    return {
        "filter": "static_response",
        "conditions": conditions,
        "status": 404,
        "headers": [{"name": "Content-Type", "value": "application/json"}],
        "body": json.dumps({"error": error}),
    }


def _default_models(short: ShortForm) -> dict[str, str]:
    """Return the default model for moderation requests, by request path; empty if there is none.

    That is OpenAI's default if it is configured, or else the first model with "moderation" in its name.
    """
    found: dict[str, str] = {}
    for model in short.models:
        name = model.name_at(model.servers[0])
        if _DEFAULT_MODERATION in (model.name, name):
            return {_MODERATION_PATH: model.name}
        if not found and ("moderation" in name or "moderation" in model.name):
            found[_MODERATION_PATH] = model.name
    return found


def _jwt_auth(jwt: Jwt, *, allow_api_keys: bool) -> Plain:
    options = jwt.model_dump(mode="json", exclude_unset=True, exclude_none=True)
    for issuer in options.get("issuers") or [options]:
        if "ca_path" not in issuer:
            issuer.setdefault("proxy", FROM_ENVIRONMENT)
    return {"filter": "jwt_auth", **options, "allow_api_keys": allow_api_keys}


def _route(short: ShortForm, upstreams: list[Upstream], candidates: list[Plain]) -> Plain:
    most_servers = max(len(model.servers) for model in short.models)
    route = {
        "filter": "grid_route",
        "local_site": SITE,
        "spread": "least_request",
        "spill_to_external": short.fallback_when_busy,
        "session_affinity": {"enabled": True, "portable": True, "shared": short.store is not None},
        "prefix_affinity": short.prefix_affinity is not False,
        "max_attempts": most_servers + 1,
        "attempts_secs": max(_MIN_ATTEMPTS_S, _ATTEMPT_S * most_servers),
    }
    if short.prefix_affinity is None:
        route["prefix_min_bytes"] = PREFIX_MIN_BYTES
    if short.fallback_when_too_long:
        route["fallback_when_too_long"] = True
    if short.route_headers:
        route["route_headers"] = True
    if short.prefix_scopes:
        route["prefix_scopes"] = short.prefix_scopes
    if any("max_concurrency" in candidate for candidate in candidates):
        route["queue"] = {"timeout_secs": short.timeout_secs, "max_requests": _MAX_QUEUED}
    lasting_names = {each.name: each.account for each in upstreams}
    route["stored_responses"] = {"enabled": True, "lasting_names": lasting_names}
    lengths = {model.name: model.context_length for model in short.models if model.context_length}
    if lengths:
        route["context_lengths"] = lengths
    retried = [each.name for each in upstreams if each.is_retried]
    if retried:
        route["retry_when_busy"] = retried
    return route | {"candidates": candidates}


def _usage(short: ShortForm, upstreams: list[Upstream], default_file: str) -> Plain:
    usage: Plain = {
        "filter": "usage",
        "request_usage": [each.name for each in upstreams if each.is_asked_for_usage],
    }
    if _has_usage_file(short):
        usage["file"] = Sourced(("usage_file",), short.usage_file or default_file)
        usage["spend_path"] = _SPEND_PATH
    # Nobody can bill a request that has no key.
    free = [each.name for each in upstreams if each.is_fallback and not each.has_key]
    if free:
        usage["free_clusters"] = free
    paid: list[Sourced] = []
    if _has_usage_file(short):
        for upstream in upstreams:
            paid += billed_models(upstream, has_budgets=short.has_budgets)
    if paid:
        usage |= {"upstreams": paid, "wait_secs": short.timeout_secs}
    limits = short.model_dump(include={"accounts", "on_store_failure", *BUDGETS}, exclude_defaults=True)
    return usage | {name: Sourced((name,), value) for name, value in limits.items()}


def _has_usage_file(short: ShortForm) -> bool:
    return short.usage_file is not None or "usage_file" not in short.model_fields_set


def _unwrap(value: object, path: Path, sources: dict[Path, Path]) -> object:
    """Return a copy of *value* without its `Sourced` wrappers, and record their origins in *sources*."""
    if isinstance(value, Sourced):
        sources[path], value = value.source, value.value
    if isinstance(value, dict):
        return {key: _unwrap(inner, (*path, key), sources) for key, inner in value.items()}
    if isinstance(value, list):
        return [_unwrap(inner, (*path, at), sources) for at, inner in enumerate(value)]
    return value
