"""Briefly eject unreachable clusters, so that the next request does not try them first.

After EJECTION_S one request probes the cluster, which is then restored or ejected again. This covers the time
until health checks or Grid notice the failure. The caller ignores ejections when no other candidate is left.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

# Grid notices a failure within 3 s; a recovered provider should get traffic almost at once.
EJECTION_S: Final = 1.0


@dataclass(slots=True)
class ClusterEjections:
    """The monotonic time at which each ejected cluster may be probed. At most one entry per cluster."""

    until: dict[str, float] = field(default_factory=dict)

    def eject(self, cluster: str, now: float) -> None:
        """Eject a cluster after a connection failure."""
        self.until[cluster] = now + EJECTION_S

    def restore(self, cluster: str) -> None:
        """End a cluster's ejection after a response."""
        self.until.pop(cluster, None)

    def start_probe(self, cluster: str, now: float) -> None:
        """If the chosen cluster is ejected, hold other requests back while this one probes it."""
        if cluster in self.until:
            self.until[cluster] = now + EJECTION_S

    def ejected(self, now: float) -> frozenset[str]:
        """Return the clusters to avoid at *now*."""
        return frozenset(cluster for cluster, until in self.until.items() if now < until)
