"""Choose a cluster by the most specific route that matches path, host, method and headers; else 404.

Exact paths beat prefixes, longer prefixes beat shorter ones, and more constraints beat fewer. Paths are
normalised first, and prefixes match whole segments.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Request, Response, Traits, refuse
from edge.config.conditions import has_path_prefix
from edge.config.paths import normalise
from edge.filters.context import FilterContext
from edge.filters.router.options import Options, RouteOptions

_CACHE_SIZE: Final = 1024
_MAX_PATH: Final = 256  # bytes


@dataclass(frozen=True, slots=True)
class RouteMatcher:
    """A compiled route. `host` is lower case, and a leading `.` matches one extra label."""

    exact: bool
    path: bytes
    host: bytes
    methods: frozenset[bytes]
    headers: tuple[tuple[bytes, bytes], ...]
    cluster: str

    def matches(self, exchange: Exchange, path: bytes) -> bool:
        if (path != self.path) if self.exact else not has_path_prefix(path, self.path):
            return False
        request = exchange.request
        if self.methods and request.method not in self.methods:
            return False
        if self.host and not _host_matches(request.host, self.host):
            return False
        fields: Mapping[bytes, bytes] = request.fields
        return all(fields.get(name) == value for name, value in self.headers)

    @property
    def rank(self) -> tuple[bool, int, int]:
        """The route's sort key: (is exact, path length, other constraints). Larger is more specific."""
        return self.exact, len(self.path), len(self.headers) + bool(self.host) + bool(self.methods)


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(writes=frozenset({"cluster"}))


@dataclass(frozen=True, slots=True)
class Router(_FilterMetadata):
    """The router filter.

    routes: most specific first, then in file order.
    chosen: cache of the chosen cluster by (method, path, host). It is unused if any route matches on headers,
        which filters can change.
    """

    routes: tuple[RouteMatcher, ...]
    chosen: dict[tuple[bytes, bytes, bytes], str] = field(default_factory=dict, repr=False)

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> Router:
        return cls(tuple(sorted(map(_route, options.routes), key=lambda route: route.rank, reverse=True)))

    @property
    def clusters(self) -> tuple[str, ...]:
        """The cluster names that the routes refer to; the registry checks that they exist."""
        return tuple(route.cluster for route in self.routes)

    def on_body(self, exchange: Exchange) -> Response | None:
        request = exchange.request
        key = (request.method, request.path, request.host)
        cluster = self.chosen.get(key) or self._choose(exchange)
        if cluster is None:
            return refuse(exchange, 404, "no_route")
        if exchange.next_upstream is not None:
            exchange.clear_route()
        exchange.cluster = cluster
        return None

    def _choose(self, exchange: Exchange) -> str | None:
        request = exchange.request
        path = normalise(request.path)
        for route in self.routes:
            if route.matches(exchange, path):
                self._remember(request, route.cluster)
                return route.cluster
        return None

    def _remember(self, request: Request, cluster: str) -> None:
        """Cache the chosen *cluster* under the request's method, path and host.

        The query string is left out, because it rarely repeats and may be sensitive. Nothing is cached for a
        very long path, or if any route matches on headers.
        """
        path = request.path
        if len(path) > _MAX_PATH or any(route.headers for route in self.routes):
            return
        if len(self.chosen) >= _CACHE_SIZE:
            self.chosen.clear()
        self.chosen[request.method, path, request.host] = cluster


def _route(options: RouteOptions) -> RouteMatcher:
    host = (options.host or "").lower().encode()
    return RouteMatcher(
        options.path is not None,
        (options.path or options.path_prefix or "").encode(),
        host[1:] if host.startswith(b"*.") else host,
        frozenset(method.upper().encode() for method in options.methods),
        tuple((name.lower().encode(), value.encode()) for name, value in options.headers.items()),
        options.cluster,
    )


def _host_matches(given: bytes, pattern: bytes) -> bool:
    name = given.lower()
    if not name.endswith(b"]"):
        name = name.rpartition(b":")[0] or name if b":" in name else name
    if pattern.startswith(b"."):
        return name.endswith(pattern) and b"." not in name[: -len(pattern)] and len(name) > len(pattern)
    return name == pattern
