"""Stop the control cluster until the overlay is stale, then start it and wait until it has rejoined."""

import math
import threading
import time
from contextlib import closing

from e2e.bounds import Bound
from e2e.lab.grid_lab import CONTROL, EAST, EDGE, SYNC, US, GridLab
from e2e.lab.http_client import HttpResponse
from e2e.runner.scenario import (
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    eventually,
)
from e2e.steps import actions, checks, gossip, routing, steady_state, timing

_STREAM_TOKENS = 600
"""The tokens in each stream, which lasts about three seconds at the simulator's default pace."""


class _StreamingClient(threading.Thread):
    """Stream completions back to back, so that one is open whenever the overlay goes stale."""

    def __init__(self, lab: GridLab) -> None:
        super().__init__(daemon=True)
        self._client = lab.client()
        self._finishing = threading.Event()
        self._results: list[tuple[float, HttpResponse]] = []

    def run(self) -> None:
        with closing(self._client.connection):
            while not self._finishing.is_set():
                started_at = time.time()
                response = self._client.chat(stream=True, prompt="word " * _STREAM_TOKENS)
                self._results.append((started_at, response))
                if response.status != 200:
                    return

    def finish(self) -> list[tuple[float, HttpResponse]]:
        """Let the open stream end; return each stream's start time and response."""
        self._finishing.set()
        self.join(120)
        return self._results


def _start_streams(run: ScenarioContext) -> None:
    streams = run.memory["streams"] = _StreamingClient(run.lab)
    streams.start()


def _stale(run: ScenarioContext) -> Evidence:
    status = run.lab.edge_status()
    serving, age_s = status.serving, status.age_s
    if serving is None or age_s is None:
        raise CheckFailed("the edge has dropped its overlay")
    if status.ready:
        run.memory["ready at age"] = age_s
        raise CheckPending(f"the edge is still ready with an overlay {age_s:.1f} s old")
    reasons = ", ".join(status.not_ready)
    stale_at = min(serving.accepted_at + run.lab_timings().stale_after_s, serving.valid_until or math.inf)
    if time.time() < stale_at:
        raise CheckFailed(f"the edge left rotation early, at an overlay age of {age_s:.1f} s: {reasons}")
    run.memory["stale at"] = stale_at
    # Stopping a cluster can outlast the overlay, so the age at this poll would blame the edge for that.
    run.measure(Bound.UNREADY, max(run.memory.get("ready at age", 0), stale_at - serving.accepted_at))
    return Evidence("the edge is not ready", f"{reasons} at an overlay age of {age_s:.1f} s")


def _streams_completed(run: ScenarioContext) -> Evidence:
    results = run.recall("streams").finish()
    for _, response in results:
        if response.status != 200 or not response.body.rstrip().endswith(b"data: [DONE]"):
            raise CheckFailed(
                f"a stream was cut: {response.status} {response.error} {response.body[-120:]!r}"
            )
    if not any(at + response.took_s > run.recall("stale at") for at, response in results):
        raise CheckFailed("the stream that was open when the overlay went stale has not ended")
    longest_s = max(response.took_s for _, response in results)
    return Evidence("every stream ran to its end", f"{len(results)} streams of up to {longest_s:.1f} s")


def _cleanup(run: ScenarioContext) -> None:
    if "streams" in run.memory:
        run.memory["streams"].finish()
    actions.restore_all(run)
    gossip.revert_providers(run)
    steady_state.restore(run)


SCENARIO = Scenario(
    "control_plane_outage",
    "The edge keeps serving while the control plane is down and while it comes back.",
    (
        steady_state.STEP,
        Step(
            "Start streaming, then stop the edge-control cluster.",
            action=actions.in_order(
                actions.remember_processes, _start_streams, actions.fault("stop", CONTROL)
            ),
        ),
        Step("The edge keeps routing with its last overlay.", (routing.served_by(EAST),)),
        Step(
            "Once the overlay is stale, the edge reports not ready and still serves.",
            (eventually(_stale, Bound.UNREADY), routing.served_by(EAST)),
        ),
        Step("No stream is cut.", (_streams_completed,)),
        Step(
            "Start edge-control: its operator hears from both provider sites again.",
            action=actions.in_order(gossip.change_providers, actions.restore(CONTROL)),
            checks=(
                gossip.change_received,
                timing.time_until(Bound.REJOIN, checks.edge_has_revision()),
            ),
        ),
        Step(
            "The edge is ready again, without a restart.",
            (
                eventually(checks.ready(US, wanted=True), Bound.PROPAGATION),
                checks.nothing_restarted((EDGE, SYNC)),
            ),
        ),
    ),
    cleanup=_cleanup,
)
