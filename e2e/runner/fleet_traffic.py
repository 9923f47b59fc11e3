"""Send a mix of requests through the traffic manager, and find out from the logs which edge had each."""

from __future__ import annotations

import itertools
import json
import secrets
import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Any

from e2e.lab import fleet
from e2e.lab.grid_lab import ChatClient
from e2e.lab.http_client import HttpResponse
from e2e.runner.observations import TrafficSample
from e2e.runner.traffic import BackgroundTraffic, join_access_log

_PER_CONNECTION = 12
"""Requests on one connection. Renewing connections keeps the traffic manager choosing."""
_STREAM_EVERY, _SESSION_EVERY, _SESSIONS = 4, 3, 16


@dataclass
class FleetTraffic(BackgroundTraffic):
    """Every fourth request is a stream, and every third belongs to a session."""

    connections: int = 8
    per_second: float = 20.0
    _id: str = field(default_factory=lambda: secrets.token_hex(4))

    def _client(self) -> ChatClient:
        return fleet.client(self.lab)

    def _send_loop(self, number: int, client: ChatClient) -> None:
        count = itertools.count(number)
        with closing(client.connection):
            connected_at = 0.0
            for _ in self._ticks(number):
                at, index = time.time(), next(count)
                if index % _PER_CONNECTION == 0:
                    client.connection.close()
                if not client.connection.is_open:
                    connected_at = at
                request_id, stream = f"{self._id}-{number}-{index}", index % _STREAM_EVERY == 0
                session = None if index % _SESSION_EVERY else f"{self._id}-{index % _SESSIONS}"
                response = client.chat(session=session, stream=stream, headers={"X-Request-ID": request_id})
                error = response.code or (stream_error(response) if stream else response.error)
                self._sent.append(
                    TrafficSample(
                        at, response.took_s, response.status, request_id, error, connected_at=connected_at
                    )
                )


def stream_error(response: HttpResponse) -> str:
    """Return why a stream failed, if it did. The edge follows an error event with a transport error."""
    last = response.body.rstrip().rpartition(b"\n")[2].removeprefix(b"data: ")
    if last == b"[DONE]":
        return response.error
    try:
        return str(json.loads(last)["error"]["code"])
    except (ValueError, KeyError, TypeError):
        return response.error or "truncated"


def join_edge_logs(
    sent: tuple[TrafficSample, ...], logs: Mapping[str, list[dict[str, Any]]]
) -> tuple[TrafficSample, ...]:
    """Add each request's provider and edge. One logged request reveals the edge of its whole connection."""
    logged = {line.get("request_id"): edge for edge, lines in logs.items() for line in lines}
    edges = {_connection(s): logged[s.request_id] for s in sent if s.request_id in logged}
    joined = join_access_log(sent, [line for lines in logs.values() for line in lines])
    return tuple(replace(sample, edge=edges.get(_connection(sample), "")) for sample in joined)


def _connection(sample: TrafficSample) -> tuple[str, float]:
    return sample.request_id.rpartition("-")[0], sample.connected_at
