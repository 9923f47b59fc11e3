"""Send requests to an edge at a fixed rate while faults are injected, and record each result."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from e2e.lab.grid_lab import US, ChatClient, GridLab
from e2e.runner.observations import TrafficSample


@dataclass
class BackgroundTraffic:
    """One sending thread per connection. per_second: the total request rate."""

    lab: GridLab
    edge: str = US
    connections: int = 4
    per_second: float = 40.0
    _sent: list[TrafficSample] = field(default_factory=list)
    _stop: threading.Event = field(default_factory=threading.Event)

    @property
    def sent(self) -> tuple[TrafficSample, ...]:
        return tuple(self._sent)

    @contextmanager
    def running(self) -> Iterator[BackgroundTraffic]:
        # Finding the lab's ports takes Forge seconds, in which a scenario must not begin without traffic.
        threads = [
            threading.Thread(
                target=self._send_loop, args=(i, self._client()), name=f"traffic {i}", daemon=True
            )
            for i in range(self.connections)
        ]
        for thread in threads:
            thread.start()
        try:
            yield self
        finally:
            self._stop.set()
            for thread in threads:
                thread.join(30)

    def _client(self) -> ChatClient:
        return self.lab.client(self.edge, timeout_s=10.0)

    def _send_loop(self, number: int, client: ChatClient) -> None:
        for _ in self._ticks(number):
            at = time.time()
            response = client.chat()
            error = response.error or response.code
            self._sent.append(TrafficSample(at, response.took_s, response.status, response.request_id, error))
        client.connection.close()

    def _ticks(self, number: int) -> Iterator[None]:
        """Yield whenever this connection's next request is due, until the traffic stops."""
        pause = self.connections / self.per_second
        due = time.monotonic() + pause * number / self.connections
        while not self._stop.wait(max(0.0, due - time.monotonic())):
            due = max(due + pause, time.monotonic() - pause)
            yield


def join_access_log(
    sent: tuple[TrafficSample, ...], decisions: list[dict[str, Any]]
) -> tuple[TrafficSample, ...]:
    """Add each request's upstream cluster from the edge's access log; responses do not reveal it."""
    by_id = {line["request_id"]: line for line in decisions if "request_id" in line}
    return tuple(replace(s, **_routing_fields(by_id.get(s.request_id, {}))) for s in sent)


def _routing_fields(line: Mapping[str, Any]) -> dict[str, Any]:
    attempts = line.get("attempts")
    count = len(attempts) if isinstance(attempts, list) else int(attempts or 1)
    return {"cluster": str(line.get("cluster") or ""), "attempts": count}
