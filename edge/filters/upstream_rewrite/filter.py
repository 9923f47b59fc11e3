"""Rewrite the base path and model name for the chosen cluster, once per attempt."""

from __future__ import annotations

from typing import ClassVar

import msgspec

from edge.chain import Exchange, Response, Traits, refuse
from edge.config.conditions import has_path_prefix
from edge.config.paths import normalise
from edge.filters.context import FilterConfigError, FilterContext
from edge.filters.json_object import read_members
from edge.filters.multipart import find_field, is_multipart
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
        if model is not None:
            content_type = request.fields.get(b"content-type", b"")
            try:
                request.body = _replace_model(content_type, bytes(request.body), model)
            except (ValueError, RecursionError):  # json_body_field does not look inside long strings
                return refuse(exchange, 400, "invalid_body", "The body is not a valid JSON object.")
        return None


def _replace_model(content_type: bytes, body: bytes, model: str) -> bytes:
    """Replace the model in a body that json_body_field has validated."""
    position = find_field(content_type, body, "model") if is_multipart(content_type) else None
    if position is not None:
        return body[: position.start] + model.encode() + body[position.stop :]
    return msgspec.json.encode({**read_members(body), "model": model})
