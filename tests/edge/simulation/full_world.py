"""The same world behind the full form: static candidates or an overlay, any spread, and a circuit breaker."""

import json
import time

from edge.admin.readiness import overlay_files
from tests.edge.kit.two_hops import MODEL_FILTER
from tests.edge.simulation.rules import TIMEOUT_S
from tests.edge.simulation.world import World
from tests.kit.overlays import candidate, current, put

HEALTH_CHECK = {"type": "tcp", "interval_ms": 3000, "timeout_ms": 2500, "healthy_threshold": 1}


def cluster_name(server):
    return f"127.0.0.1-{server.port}"


class FullWorld(World):
    """The seed's remainder by four chooses the source of the candidates and the spread."""

    def __init__(self, seed, folder):
        super().__init__(seed, folder)
        self.has_overlay = seed % 2 == 0
        self.routes_by_load = seed % 4 < 2
        self.breaker_failures = self.chance.choice((2, 10))
        self.revision = 0
        self.rules.checks_freezes = False
        if not self.routes_by_load:  # such a gateway has no queue, and takes a full server for a failing one
            self.slots = 64
            self.ceiling = None
            self.rules.may_spill = False
            self.rules.keeps_rank = True

    async def _reload(self):
        await super()._reload()
        for file in overlay_files(self.edge.server.config.chains):
            file.reload(time.time())

    def _render(self, servers, fallback):
        route = {"filter": "grid_route", "retry_when_busy": sorted(map(cluster_name, self.rules.retried))}
        if self.routes_by_load:
            route["spread"] = "least_request"
            route["spill_to_external"] = self.rules.may_spill
            if self.has_overlay or self.ceiling:
                route["queue"] = {"timeout_secs": TIMEOUT_S}
        route |= self._overlay(servers, fallback) if self.has_overlay else self._static(servers, fallback)
        breaker = {"name": "*", "consecutive_failures": self.breaker_failures, "recovery_window_secs": 2}
        filters = [
            {"filter": "api_key_auth", "file": "keys.json"},
            MODEL_FILTER,
            route,
            {"filter": "circuit_breaker", "clusters": [breaker]},
            {"filter": "load_balancer"},
        ]
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [self._cluster(server) for server in (*self.own, *self.paid)],
        }
        return json.dumps(config)

    def _cluster(self, server):
        cluster = {
            "name": cluster_name(server),
            "endpoints": [f"127.0.0.1:{server.port}"],
            "first_byte_timeout_ms": TIMEOUT_S * 1000,
            "read_timeout_ms": TIMEOUT_S * 1000,
        }
        if server in self.rules.servers["a"]:
            cluster["health_check"] = HEALTH_CHECK
        return cluster

    def _static(self, servers, fallback):
        candidates = []
        for model, listed in servers.items():
            for server in listed:
                own = {"name": model, "site": "here", "cluster": cluster_name(server)}
                candidates.append(own | ({"max_concurrency": self.ceiling} if self.ceiling else {}))
            candidates.append(
                {"name": model, "site": "api", "cluster": cluster_name(fallback), "external": True}
            )
        return {"local_site": "here", "candidates": candidates}

    def _overlay(self, servers, fallback):
        candidates = []
        for model, listed in servers.items():
            for rank, server in enumerate(listed):
                own = candidate(
                    server.name, name=model, cluster=cluster_name(server), rank=rank, external=False
                )
                candidates.append(own | ({"max_concurrency": self.ceiling} if self.ceiling else {}))
            paid = candidate(
                "api", name=model, cluster=cluster_name(fallback), rank=len(listed), external=True
            )
            candidates.append(paid | {"selection_tier": "unknown"})
        self.revision += 1
        put(self.folder / "overlay.json", current(candidates, self.revision))
        return {"overlay_file": "overlay.json"}
