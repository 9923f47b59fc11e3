"""The `ServerHealth` of every server that this process has used, by cluster name or stable ID."""

from collections.abc import Callable, Mapping
from typing import Final

from edge.routing.health.server_health import ServerHealth, State
from grid.contract.overlay import MAX_ALL_CANDIDATES

_FORGET_S: Final = 60.0  # a server that no request tries has probably left the overlay
_MAX_SERVERS: Final = 2 * MAX_ALL_CANDIDATES


class HealthRegistry:
    """The servers' states, which outlive a reload. Call `publish` after changing one.

    troubled: the servers that are suspect, not serving, or have an unconfirmed failure. While it is empty,
        routing ignores the registry.
    tenants: the first two tenants seen, which is enough to tell whether there are several.
    open_requests: the cluster of each open request, oldest first, unless `least_request` tracks the load.
    on_change: called with the server and its previous state, once for each change of state.
    """

    def __init__(self) -> None:
        self.troubled: dict[str, ServerHealth] = {}
        self.tenants: set[str | None] = set()
        self.open_requests: dict[object, str] = {}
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

    def note_tenant(self, tenant: str | None) -> None:
        if len(self.tenants) < 2:
            self.tenants.add(tenant)

    def has_earlier_request(self, cluster: str, request: object) -> bool:
        """Return whether a request that went to *cluster* before *request* is still open."""
        for other, its_cluster in self.open_requests.items():
            if its_cluster == cluster:
                return other is not request
        return False

    def publish(self, key: str, server: ServerHealth) -> None:
        """Add a server to `troubled` or remove it, so that routing sees its present health.

        `on_change` is called if the server's state differs from the last published one.
        """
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

    def note_reachable(self, cluster: str, stable_id: str) -> None:
        """Restore a cluster that has responded, and its candidate too if an open circuit made that down."""
        self.restore(cluster, "answered")
        candidate = self.troubled.get(stable_id)
        if candidate is not None and candidate.state is State.DOWN:
            self.restore(stable_id, "answered")

    def mark_down(self, cluster: str, cause: str, now: float) -> None:
        server = self.server(cluster, cluster)
        server.mark_down(cause, now)
        self.publish(cluster, server)

    def start_trial(self, key: str, now: float, tenant: str | None = None) -> None:
        server = self.troubled.get(key)
        if server is not None:
            server.start_trial(now, tenant)

    def expire(self, listed_at: Mapping[str, float], now: float) -> None:
        """Clear the servers' failures that are old, or that are out of date according to Grid.

        *listed_at* says since when Grid has reported each server as up. If that time has advanced since a
        server failed, Grid has seen it come back.
        """
        for key, server in list(self.troubled.items()):
            if listed_at.get(key, 0.0) > server.listed_at:
                server.clear("listed again by Grid")
                self.restore(key, "listed again by Grid")
            elif server.state is not State.SERVING and now > server.avoid_until + _FORGET_S:
                self.restore(key, "no recent failure")
            elif server.unconfirmed and all(
                now > failure.until + _FORGET_S for failure in server.unconfirmed.values()
            ):
                server.drop_unconfirmed(now)
                self.publish(key, server)

    def was_unable(self, key: str, since: float) -> bool:
        """Return whether a server is failing or down, and was still avoided for that at the time *since*."""
        return self.avoided_as(key, since) in (State.FAILING, State.DOWN)

    def avoided_as(self, key: str, now: float) -> State:
        """Return the state that makes new requests avoid a server, or SERVING if they do not avoid it."""
        server = self.troubled.get(key)
        if server is None or now >= server.avoid_until:
            return State.SERVING
        return server.state
