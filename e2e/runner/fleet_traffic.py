"""Send a mix of requests through the traffic manager, and find out from the logs which edge had each."""

import json
import secrets
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from e2e.lab import fleet
from e2e.lab.grid_lab import GridLab
from e2e.lab.http_client import HttpResponse
from e2e.runner.observations import TrafficSample
from e2e.runner.traffic import Sender, join_access_log

FLEET_RATE = 20.0
_CONNECTIONS = 8
_PER_CONNECTION = 12
"""The number of requests after which a sender reconnects, so that the traffic manager picks again."""
_STREAM_EVERY, _SESSION_EVERY, _SESSIONS = 4, 3, 16


@dataclass
class _FleetSender(Sender):
    """A sender for fleet traffic: every fourth request is a stream, and every third has a session."""

    run: str
    number: int
    count: int = 0
    connected_at: float = 0.0

    def send(self) -> TrafficSample:
        at, index = time.time(), self.number + self.count
        self.count += 1
        if index % _PER_CONNECTION == 0:
            self.client.connection.close()
        if not self.client.connection.is_open:
            self.connected_at = at
        request_id, stream = f"{self.run}-{self.number}-{index}", index % _STREAM_EVERY == 0
        session = None if index % _SESSION_EVERY else f"{self.run}-{index % _SESSIONS}"
        response = self.client.chat(session=session, stream=stream, headers={"X-Request-ID": request_id})
        error = response.code or (stream_error(response) if stream else response.error)
        return TrafficSample(
            at, response.took_s, response.status, request_id, error, connected_at=self.connected_at
        )


def fleet_senders(lab: GridLab) -> list[Sender]:
    run = secrets.token_hex(4)
    return [_FleetSender(fleet.client(lab), run, number) for number in range(_CONNECTIONS)]


def stream_error(response: HttpResponse) -> str:
    """Return the error of a streamed chat completion, or "" if it ended cleanly with `[DONE]`.

    If the last server-sent event is an error, the result is its code. Otherwise it is the transport error, or
    "truncated".
    """
    last = response.body.rstrip().rpartition(b"\n")[2].removeprefix(b"data: ")
    if last == b"[DONE]":
        return response.error
    try:
        return str(json.loads(last)["error"]["code"])
    except ValueError, KeyError, TypeError:
        return response.error or "truncated"


def join_edge_logs(
    sent: tuple[TrafficSample, ...], logs: Mapping[str, list[dict[str, Any]]]
) -> tuple[TrafficSample, ...]:
    """Return the requests in *sent*, each with the provider and the edge that the edges' logs show.

    One logged request reveals the edge of all requests on its connection.
    """
    logged = {line.get("request_id"): edge for edge, lines in logs.items() for line in lines}
    edges = {_connection(s): logged[s.request_id] for s in sent if s.request_id in logged}
    joined = join_access_log(sent, [line for lines in logs.values() for line in lines])
    return tuple(replace(sample, edge=edges.get(_connection(sample), "")) for sample in joined)


def _connection(sample: TrafficSample) -> tuple[str, float]:
    return sample.request_id.rpartition("-")[0], sample.connected_at
