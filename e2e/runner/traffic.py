"""Send background chat requests over a few connections, and find out who served each."""

import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from typing import Any

from e2e.lab.grid_lab import ChatClient
from e2e.runner.observations import TrafficSample
from forge.api import Traffic

CONNECTIONS, RATE = 4, 40.0


@dataclass
class Sender:
    """A client that sends a scenario's background chat requests, one at a time, on one connection."""

    client: ChatClient

    def send(self) -> TrafficSample:
        at, response = time.time(), self.client.chat()
        error = response.error or response.code
        return TrafficSample(at, response.took_s, response.status, response.request_id, error)


@contextmanager
def background_traffic(
    senders: Sequence[Sender], rate: float, on_start: Callable[[Traffic], None] = lambda _: None
) -> Iterator[list[TrafficSample]]:
    """Send background requests during the block, and yield a list that is filled when it ends.

    No request is sent while all senders are waiting for responses.
    """
    idle, sent = deque(senders), list[TrafficSample]()

    def send() -> TrafficSample:
        sender = idle.popleft()
        try:
            return sender.send()
        finally:
            idle.append(sender)

    with ExitStack() as stack:
        for sender in senders:
            stack.enter_context(closing(sender.client.connection))
        traffic = stack.enter_context(Traffic(send, rate=rate, timeout="2m", concurrency=len(senders)))
        on_start(traffic)
        yield sent
    sent += (r.value or TrafficSample(r.at, r.took_s, 0, "", r.error) for r in traffic.requests if r.was_sent)


def join_access_log(
    sent: tuple[TrafficSample, ...], decisions: list[dict[str, Any]]
) -> tuple[TrafficSample, ...]:
    """Return the requests in *sent*, each with its upstream cluster and attempts from the access log.

    *decisions* are the edge's log records. Responses do not reveal which cluster served them.
    """
    by_id = {line["request_id"]: line for line in decisions if "request_id" in line}
    return tuple(replace(s, **_routing_fields(by_id.get(s.request_id, {}))) for s in sent)


def _routing_fields(line: Mapping[str, Any]) -> dict[str, Any]:
    attempts = line.get("attempts")
    count = len(attempts) if isinstance(attempts, list) else int(attempts or 1)
    return {"cluster": str(line.get("cluster") or ""), "attempts": count}
