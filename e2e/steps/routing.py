"""Checks that send requests and find out from the logs where they were routed."""

import secrets
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import batched, chain

from e2e.lab.grid_lab import EAST_CLUSTERS, EDGE, MODEL, US
from e2e.lab.http_client import HttpResponse
from e2e.runner.scenario import Check, CheckFailed, CheckPending, Evidence, ScenarioContext, eventually
from e2e.steps import actions, checks

LOG_DELAY_S = 10.0
"""How long to wait for a log line: logs are written in batches."""


def served_by(
    site: str, *, edge: str = US, session: str | None = None, headers: Mapping[str, str] | None = None
) -> Check:
    """Send one request, never retried, and check that *site* served it."""

    def check(run: ScenarioContext) -> Evidence:
        actions.send_request("request", edge=edge, session=session, headers=headers)(run)
        checks.has_status("request")(run)
        return eventually(checks.handled_by("request", site), LOG_DELAY_S)(run)

    return check


def send_sessions(name: str, sessions: Sequence[str], *, per_client: int | None = None) -> Check:
    """Check that one request for each of *sessions* succeeds, and record where each went.

    The list of upstream clusters is stored in the run's memory as *name*. With *per_client*, several clients
    send at once, each that many requests.
    """

    def send(run: ScenarioContext, batch: Sequence[str]) -> list[HttpResponse]:
        client = run.lab.client()
        with closing(client.connection):
            return [client.chat(session=run.session_id(session)) for session in batch]

    def check(run: ScenarioContext) -> Evidence:
        with ThreadPoolExecutor() as clients:
            batches = batched(sessions, per_client or len(sessions), strict=False)
            responses = list(chain.from_iterable(clients.map(partial(send, run), batches)))
        failed = [f"{a.status} {a.error or a.code}" for a in responses if a.status != 200]
        if failed:
            raise CheckFailed(
                f"{len(failed)} of {len(responses)} requests failed, the first with {failed[0]}"
            )
        return eventually(_locate(name, sessions, [a.request_id for a in responses]), LOG_DELAY_S)(run)

    return check


def _locate(name: str, sessions: Sequence[str], request_ids: Sequence[str]) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        logged = {line.get("request_id"): line.get("cluster") for line in run.lab.log(EDGE)}
        if missing := set(request_ids) - set(logged):
            raise CheckPending(f"{len(missing)} of {len(request_ids)} requests are not in the edge's log")
        clusters = run.memory[name] = [str(logged[request_id]) for request_id in request_ids]
        seen = ", ".join(f"{count} to {cluster}" for cluster, count in sorted(Counter(clusters).items()))
        facts = {"clusters": dict(zip(sessions, clusters, strict=True))}
        return Evidence("every request succeeded", seen, facts)

    return check


def spread_over_east(name: str) -> Check:
    """Check that the sessions remembered as *name* use both east providers and no other."""

    def check(run: ScenarioContext) -> Evidence:
        used = sorted(set(run.recall(name)))
        if used != sorted(EAST_CLUSTERS):
            raise CheckPending(f"sessions went to {', '.join(used)}, expected {' and '.join(EAST_CLUSTERS)}")
        return Evidence("sessions use every provider of the nearest tier and no other", ", ".join(used))

    return check


def only_moved(before: str, after: str, moves: Mapping[str, str]) -> Check:
    """Return a check that sessions moved as *moves* says (old cluster -> new), and all others stayed.

    *before* and *after* are the names under which `send_sessions` stored where the sessions went.
    """

    def check(run: ScenarioContext) -> Evidence:
        pairs = list(zip(run.recall(before), run.recall(after), strict=True))
        wrong = [f"{old} -> {new}" for old, new in pairs if new != moves.get(old, old)]
        if wrong:
            raise CheckPending(f"{len(wrong)} sessions are on the wrong provider, the first: {wrong[0]}")
        moved = sum(old != new for old, new in pairs)
        claim = "only the failed provider's sessions moved" if moves else "no session moved"
        return Evidence(claim, f"{moved} moved, {len(pairs) - moved} stayed")

    return check


def answered_by(site: str, app: str, model: str = MODEL) -> Check:
    """Return a check that sends one request for *model*, and finds it in the log of the simulator *app*.

    An error response raises CheckPending, so `eventually` can send another request.
    """

    def check(run: ScenarioContext) -> Evidence:
        actions.send_request("request", model=model)(run)
        response = run.recall("request")
        if response.status != 200:
            raise CheckPending(f"{model}: status {response.status} {response.error or response.code}")
        return in_simulator_log(site, f"app={app}", response.request_id)(run)

    return check


def in_simulator_log(site: str, selector: str, request_id: str) -> Check:
    """Return a check that waits until a simulator pod in *site* has logged the request *request_id*.

    *selector* is the label selector of the pods to search.
    """

    def check(run: ScenarioContext) -> Evidence:
        for line in run.lab.pod_log(site, selector):
            if line.get("request_id") == request_id:
                return Evidence(
                    f"{site} served {line['model']}", line["provider"], {"request_id": request_id}
                )
        raise CheckPending(f"no pod with {selector} in {site} has the request in its log")

    return eventually(check, LOG_DELAY_S)


def answered_by_site(site: str, cluster: str = "") -> Check:
    """Return a check that at least one of eight new sessions is served by *site*.

    With *cluster*, that upstream cluster must serve one. Real requests are needed because, after a timeout,
    an edge avoids a provider for a while even if its overlay has it open.
    """

    def check(run: ScenarioContext) -> Evidence:
        sessions = [f"probe-{secrets.token_hex(4)}" for _ in range(8)]
        evidence = send_sessions("probes", sessions)(run)
        wanted = cluster or f"gateway-{site}"
        if not any(used.startswith(wanted) for used in run.recall("probes")):
            raise CheckPending(f"no request went to {wanted}: {evidence.seen}")
        return Evidence(f"{wanted} serves new sessions", evidence.seen)

    return check
