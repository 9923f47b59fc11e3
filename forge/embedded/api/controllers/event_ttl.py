"""Expire Events after an hour, like kube-apiserver's default TTL."""

from dataclasses import dataclass
from datetime import timedelta

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Event, dig
from forge.embedded.api.tables.printers import parse_time

LIFETIME = timedelta(hours=1)
_INTERVAL_S = 300.0


@dataclass(slots=True)
class EventTtlController:
    """Delete expired Events every five minutes."""

    cluster: Cluster
    name: str = "event-sweeper"
    debounce_s: float = 0.0

    def wants(self, event: Event) -> bool:  # noqa: ARG002 - required by the Controller protocol
        return False

    def step(self) -> float | None:
        oldest = self.cluster.clock() - LIFETIME
        for record in self.cluster.store.records("events"):
            seen = dig(record.object, "series", "lastObservedTime") or record.object.get("lastTimestamp")
            at = parse_time(seen or dig(record.object, "metadata", "creationTimestamp"))
            result = parse_time(dig(record.object, "metadata", "creationTimestamp"))
            if at is not None and result is not None and max(at, result) < oldest:
                self.cluster.store.remove(record.key)
        return _INTERVAL_S
