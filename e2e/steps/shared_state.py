"""Checks on the quota and the session bindings that a fleet's edges share through the store."""

import itertools
import math
import time
from collections import Counter
from contextlib import ExitStack, closing
from typing import Any

from e2e.lab import fleet
from e2e.lab.fleet import EDGES, METERED
from e2e.lab.grid_lab import EAST, EU, US, WEST
from e2e.lab.http_client import HttpResponse
from e2e.runner.scenario import Check, CheckFailed, CheckPending, Evidence, ScenarioContext, eventually
from e2e.steps import routing

_WINDOWS = 6
"""How many quota windows to try before giving up on fitting all requests into one."""
_BATCHES = "praxis_store_round_trip_seconds_count"


def quota_holds(*, shared: bool) -> Check:
    """Return a check that the edges serve the `metered` tenant up to its request quota, and then send 429.

    With *shared*, both edges together admit one quota, plus the configured overshoot. Otherwise each admits a
    full one.
    """

    def check(run: ScenarioContext) -> Evidence:
        quota = _quota_filter(run)
        limit, window_s = quota["tenants"][METERED]["requests"], quota["window_secs"]
        least = limit if shared else limit * len(EDGES)
        most = least + (len(EDGES) * math.ceil(limit * quota["overshoot_percent"] / 100) if shared else 0)
        responses = _within_one_window(run, window_s, most + 2 * len(EDGES))
        statuses = Counter(response.status for response in responses)
        if set(statuses) - {200, 429} or not least <= statuses[200] <= most:
            raise CheckFailed(f"got {dict(statuses)}, expected {least} to {most} times 200, and then 429")
        for refused in responses[-len(EDGES) :]:
            remaining = refused.headers.get("x-ratelimit-remaining-requests")
            if refused.status != 429 or remaining != "0" or "retry-after" not in refused.headers:
                raise CheckFailed(f"over quota, an edge sent {refused.status} with {dict(refused.headers)}")
        claim = f"a quota of {limit} holds {'across both edges' if shared else 'at each edge'}"
        return Evidence(claim, f"{statuses[200]} admitted, {statuses[429]} refused")

    return check


def _quota_filter(run: ScenarioContext) -> Any:
    chains = run.lab.admin(US, "/config").json()["filter_chains"]
    found = next((f for chain in chains for f in chain["filters"] if f["filter"] == "quota"), None)
    if found is None:
        raise CheckFailed("the edge has no quota filter")
    return found


def _within_one_window(run: ScenarioContext, window_s: int, count: int) -> list[HttpResponse]:
    """Send *count* requests to the edges in turn, all within one quota window, and return the responses.

    Windows are aligned to Unix time, and a lab has one clock.
    """
    key = fleet.metered_key(run.lab)
    for _ in range(_WINDOWS):
        start = (time.time() // window_s + 1) * window_s
        if run.cancel.wait(start - time.time() + 0.05):
            raise CheckFailed("the run was stopped")
        with ExitStack() as stack:
            clients = [run.lab.client(edge) for edge in EDGES]
            for client in clients:
                stack.enter_context(closing(client.connection))
            responses = [client.chat(key=key) for client in itertools.islice(itertools.cycle(clients), count)]
        if time.time() < start + window_s:
            return responses
    raise CheckFailed(f"{count} requests never fitted into one window of {window_s} s")


def session_follows(name: str, first: str) -> Check:
    """Check that a session started at the edge *first* keeps its provider at the other edge."""
    second, site = (EU, EAST) if first == US else (US, WEST)

    def check(run: ScenarioContext) -> Evidence:
        bound = routing.served_by(site, edge=first, session=name)(run)
        eventually(_has_written(first, fleet.edge_metric(run.lab, first, _BATCHES)), routing.LOG_DELAY_S)(run)
        found = routing.served_by(site, edge=second, session=name)(run)
        if found.facts["cluster"] != bound.facts["cluster"]:
            raise CheckFailed(f"the session moved from {bound.facts['cluster']} to {found.facts['cluster']}")
        return Evidence(f"edge-{second} keeps a session of edge-{first} on its provider", found.seen)

    return check


def _has_written(edge: str, batches: float) -> Check:
    """Return a check that *edge* has exchanged at least *batches* + 2 command batches with the store.

    *batches* is the count just after a session's first request. An edge writes the session's provider to the
    store in the background, and only the second batch is sure to have begun after that request.
    """

    def check(run: ScenarioContext) -> Evidence:
        if fleet.edge_metric(run.lab, edge, _BATCHES) < batches + 2:
            raise CheckPending(f"edge-{edge} writes nothing to the store")
        return Evidence("the edge has written to the store", edge)

    return check
