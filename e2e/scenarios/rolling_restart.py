"""Drain and restart each edge of a fleet in turn, while it has open streams."""

import threading
import time
from collections.abc import Iterator
from contextlib import closing

from e2e.bounds import Bound
from e2e.lab import fleet as fleet_lab
from e2e.lab.fleet import EDGES, edge_service
from e2e.lab.grid_lab import EU, US, GridLab
from e2e.lab.http_client import HttpResponse
from e2e.runner.fleet_traffic import stream_error
from e2e.runner.scenario import Check, CheckFailed, CheckPending, Evidence, ScenarioContext, Step, eventually
from e2e.steps import fleet, routing

_TOKENS = (500, 700)
"""The stream length in tokens for each client.

The streams last about three seconds, and differ in length so that they do not end together.
"""


class _StreamingClient(threading.Thread):
    """Stream completions back to back on one connection, and on a new one when an edge closes it."""

    def __init__(self, lab: GridLab, tokens: int) -> None:
        super().__init__(daemon=True)
        self._client, self._prompt = fleet_lab.client(lab), "word " * tokens
        self.finishing = threading.Event()
        self.results: list[tuple[float, HttpResponse]] = []

    def run(self) -> None:
        with closing(self._client.connection):
            while not self.finishing.is_set():
                self.results.append((time.time(), self._client.chat(stream=True, prompt=self._prompt)))
                if self.results[-1][1].status != 200:
                    return


def _start_streams(run: ScenarioContext) -> None:
    run.memory["streams"] = [_StreamingClient(run.lab, tokens) for tokens in _TOKENS]
    for client in run.memory["streams"]:
        client.start()


def _finish_streams(run: ScenarioContext) -> None:
    for client in run.memory.get("streams", ()):
        client.finishing.set()
    for client in run.memory.get("streams", ()):
        client.join(120)


def _streams(run: ScenarioContext) -> list[tuple[float, HttpResponse]]:
    return [result for client in run.recall("streams") for result in tuple(client.results)]


def _streams_connected(run: ScenarioContext) -> Evidence:
    if not all(client.results for client in run.recall("streams")):
        raise CheckPending("a client has not finished its first stream")
    return _no_stream_cut(run)


def _no_stream_cut(run: ScenarioContext) -> Evidence:
    streams = _streams(run)
    for _, response in streams:
        if error := response.error or response.code or stream_error(response):
            raise CheckFailed(f"a stream was cut: {response.status} {error}")
    return Evidence("every stream ran to its end", f"{len(streams)} streams")


def _finished_open_stream(edge: str) -> Check:
    """Check that *edge* finished at least one stream that was open when it was stopped.

    Without such a stream, the restart would prove nothing.
    """

    def check(run: ScenarioContext) -> Evidence:
        _no_stream_cut(run)
        at = run.outages[-1].at
        across = {r.request_id for began, r in _streams(run) if began < at < began + r.took_s}
        lines = run.lab.log(edge_service(edge), int(time.time() - at) + 30)
        count = sum(line.get("request_id") in across for line in lines)
        if not count:
            raise CheckPending(f"edge-{edge} finished no stream that was open when it was stopped")
        return Evidence(f"edge-{edge} finished its open streams", f"{count} streams")

    return eventually(check, routing.LOG_DELAY_S)


def _restart(edge: str) -> Iterator[Step]:
    yield Step(
        f"Drain the {edge} edge: it leaves rotation.", (fleet.leaves_rotation(edge),), fleet.drain(edge)
    )
    yield Step(
        f"Stop the {edge} edge: its open streams finish.",
        (_finished_open_stream(edge),),
        fleet.fault("stop", edge_service(edge)),
    )
    yield Step(f"Start the {edge} edge: it returns to rotation.", (fleet.RECOVERS,), fleet.restore)


SCENARIO = fleet.scenario(
    "rolling_restart",
    "Both edges restart in turn without a failed request or a cut stream.",
    Step("Take the eu-west edge out of rotation.", (fleet.leaves_rotation(EU),), fleet.drain(EU)),
    Step("Open streams, which all reach us-east.", (eventually(_streams_connected, 60),), _start_streams),
    Step(
        "Put the eu-west edge back.",
        (eventually(fleet.rotation_is(EDGES), Bound.ROTATION),),
        fleet.drain(EU, draining=False),
    ),
    *_restart(US),
    *_restart(EU),
    Step("No stream was cut.", (_no_stream_cut,), _finish_streams),
    cleanup=_finish_streams,
)
