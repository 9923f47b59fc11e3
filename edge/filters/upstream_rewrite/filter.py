"""Rewrite the path, headers, parameters and model name for the chosen cluster, once per attempt."""

from typing import ClassVar

from edge.chain import Exchange, Response, Traits, refuse
from edge.config.conditions import has_path_prefix
from edge.config.paths import normalise
from edge.filters.background import asks_for_background
from edge.filters.context import FilterContext
from edge.filters.hop_headers import ROUTING_PREFIX
from edge.filters.model_field import replace_model_or_refuse
from edge.filters.multipart import is_multipart
from edge.filters.path_aliases import replace_alias
from edge.filters.secret_reader import FilterConfigError
from edge.filters.upstream_rewrite.options import ClusterRewrite, Options
from edge.filters.upstream_rewrite.params import with_params
from grid.contract.vendor_urls import vendor_id


class UpstreamRewrite:
    config: ClassVar[type[Options]] = Options

    def __init__(self, options: Options, at_openai: frozenset[str] = frozenset()) -> None:
        self._at_openai = at_openai
        self._rules = {rule.name: rule for rule in options.clusters}
        self._allows_background = options.allow_background
        self._replaces_aliases = options.replace_aliases
        self._kept_headers: dict[str, frozenset[bytes]] = {}
        for rule in options.clusters:
            if rule.keep_headers is not None:
                self._kept_headers[rule.name] = frozenset(
                    [name.lower().encode() for name in rule.keep_headers]
                )
        renames = any(rule.models or rule.params for rule in options.clusters)
        self.traits = Traits(reads=frozenset({"cluster", "model"} if renames else {"cluster"}))

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> UpstreamRewrite:
        names = [rule.name for rule in options.clusters]
        for index, name in enumerate(names):
            if not context.may_have_cluster(name):
                raise FilterConfigError(f"no cluster {name!r}", "clusters", index, "name")
            if name in names[:index]:
                raise FilterConfigError(f"{name!r} appears twice", "clusters", index, "name")
        changed = [context.clusters.get(rule.name) for rule in options.clusters if rule.params]
        at_openai = [each.name for each in changed if each and vendor_id(each.url) in ("openai", "azure")]
        return cls(options, frozenset(at_openai))

    def sent_headers(self, exchange: Exchange) -> list[bytes]:
        """Return the header names in the chosen cluster's `keep_headers`, so that paid APIs get them too."""
        rule = self._rule_for(exchange)
        return [] if rule is None else list(self._kept_headers.get(rule.name, ()))

    def sent_name(self, exchange: Exchange) -> str | None:
        """Return the name that this filter would give the request's model, so that `usage` can price it."""
        rule = self._rule_for(exchange)
        return None if rule is None else rule.models.get(exchange.model or "")

    def _rule_for(self, exchange: Exchange) -> ClusterRewrite | None:
        for name in exchange.cluster_names:
            if name in self._rules:
                return self._rules[name]
        return None

    def on_body(self, exchange: Exchange) -> Response | None:
        rule, request = self._rule_for(exchange), exchange.request
        if rule is None:
            return None
        if self._replaces_aliases:
            replace_alias(request)
        if rule.strip_prefix or rule.add_prefix:
            prefix = rule.strip_prefix.encode()
            # Dot segments would let a client leave the base path with the provider's credential.
            if normalise(request.path) != request.path or not has_path_prefix(request.path, prefix):
                return refuse(exchange, 404, "no_route")
            target = rule.add_prefix.encode() + request.target[len(prefix) :]
            request.set_target(b"/" + target.removeprefix(b"/"))
        if rule.query:
            request.set_target(request.path + b"?" + rule.query.encode())
        kept = self._kept_headers.get(rule.name)
        if kept is not None:
            # A provider gateway needs the routing headers, and never passes them on.
            is_hop = exchange.trusts_unsent
            request.fields = {
                name: value
                for name, value in request.fields.items()
                if name in kept or (is_hop and name.startswith(ROUTING_PREFIX))
            }
        params = rule.params.get(exchange.model or "") or rule.params.get("*")
        if params is not None and request.body and not is_multipart(request.fields.get(b"content-type", b"")):
            try:
                request.body = with_params(request, params, is_openai=rule.name in self._at_openai)
            except ValueError, RecursionError:
                return refuse(exchange, 400, "invalid_body", "The body is not a valid JSON object.")
        if not self._allows_background and asks_for_background(request):
            why = "This gateway cannot retrieve a background response. Remove 'background'."
            return refuse(exchange, 400, "invalid_body", why, param="background")
        model = rule.models.get(exchange.model or "")
        if model is None:
            return None
        exchange.sent_model = model
        return replace_model_or_refuse(exchange, model)
