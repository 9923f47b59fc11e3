"""Rewrite the base path and model name for the chosen cluster, once per attempt."""

from __future__ import annotations

from typing import ClassVar

from edge.chain import Exchange, Response, Traits, refuse
from edge.config.conditions import has_path_prefix
from edge.config.paths import normalise
from edge.filters.context import FilterConfigError, FilterContext
from edge.filters.model_field import replace_model_or_refuse
from edge.filters.upstream_rewrite.options import Options


class UpstreamRewrite:
    config: ClassVar[type[Options]] = Options

    def __init__(self, options: Options) -> None:
        self._rules = {rule.name: rule for rule in options.clusters}
        renames = any(rule.models for rule in options.clusters)
        self.traits = Traits(reads=frozenset({"cluster", "model"} if renames else {"cluster"}))

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> UpstreamRewrite:
        names = [rule.name for rule in options.clusters]
        for index, name in enumerate(names):
            if not context.may_have_cluster(name):
                raise FilterConfigError(f"no cluster {name!r}", "clusters", index, "name")
            if name in names[:index]:
                raise FilterConfigError(f"{name!r} appears twice", "clusters", index, "name")
        return cls(options)

    def on_body(self, exchange: Exchange) -> Response | None:
        rule, request = self._rules.get(exchange.cluster or ""), exchange.request
        if rule is None:
            return None
        if rule.strip_prefix or rule.add_prefix:
            prefix = rule.strip_prefix.encode()
            # Dot segments would let a client leave the base path with the provider's credential.
            if normalise(request.path) != request.path or not has_path_prefix(request.path, prefix):
                return refuse(exchange, 404, "no_route")
            target = rule.add_prefix.encode() + request.target[len(prefix) :]
            request.set_target(b"/" + target.removeprefix(b"/"))
        model = rule.models.get(exchange.model or "")
        return None if model is None else replace_model_or_refuse(exchange, model)
