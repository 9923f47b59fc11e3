"""The `ServerHealth` of every server that this process has used, by cluster name or stable ID."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from edge.routing.health import ServerHealth, State
from grid.contract.overlay import MAX_ALL_CANDIDATES

_FORGET_S: Final = 60.0  # a server that no request tries has probably left the overlay
_MAX_SERVERS: Final = 2 * MAX_ALL_CANDIDATES


class HealthBoard:
    """The servers' states, which outlive a reload. Call `publish` after changing one.

    troubled: the servers that are suspect or not serving. While it is empty, routing ignores the board.
    on_change: told each change of state once, with the previous state.
    """

    def __init__(self) -> None:
        self.troubled: dict[str, ServerHealth] = {}
        self.on_change: Callable[[ServerHealth, State], None] | None = None
        self._servers: dict[str, ServerHealth] = {}
        self._published: dict[str, State] = {}

    def server(self, key: str, cluster: str, model: str = "") -> ServerHealth:
        found = self._servers.get(key)
        if found is None:
            if len(self._servers) >= _MAX_SERVERS:
                self._servers = dict(self.troubled)
            found = ServerHealth(cluster, model)
            self._servers[key] = found
        return found

    def publish(self, key: str, server: ServerHealth) -> None:
        """Make the server's state count for routing, and report it if it has changed."""
        before = self._published.pop(key, State.SERVING)
        if server.is_troubled:
            self.troubled[key] = server
            self._published[key] = server.state
        else:
            self.troubled.pop(key, None)
        if server.state is not before and self.on_change is not None:
            self.on_change(server, before)

    def restore(self, key: str, cause: str) -> None:
        server = self.troubled.get(key)
        if server is not None:
            server.restore(cause)
            self.publish(key, server)

    def mark_down(self, cluster: str, cause: str, now: float) -> None:
        server = self.server(cluster, cluster)
        server.mark_down(cause, now)
        self.publish(cluster, server)

    def start_trial(self, key: str, now: float) -> None:
        server = self.troubled.get(key)
        if server is not None:
            server.start_trial(now)

    def expire(self, listed_at: Mapping[str, float], now: float) -> None:
        """Drop the failures that are old, or that Grid has since seen the server recover from."""
        for key, server in list(self.troubled.items()):
            if server.state is State.SERVING:
                continue
            if listed_at.get(key, 0.0) > server.listed_at:
                self.restore(key, "listed again by Grid")
            elif now > server.avoid_until + _FORGET_S:
                self.restore(key, "no recent failure")

    def avoided_as(self, key: str, now: float) -> State:
        """Return the state for which new requests avoid a server; SERVING if they do not."""
        server = self.troubled.get(key)
        if server is None or now >= server.avoid_until:
            return State.SERVING
        return server.state

    def holds_requests(self, key: str) -> bool:
        server = self.troubled.get(key)
        return server is not None and server.holds_requests
