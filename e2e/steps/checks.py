"""Checks on responses, overlays, the edge's status and process restarts."""

import json
import time
from collections.abc import Callable, Collection, Mapping
from datetime import UTC, datetime
from typing import Any

from e2e.lab.grid_lab import EVIDENCE_MARK, US, LabUnavailable
from e2e.lab.http_client import HttpResponse
from e2e.lab.kube import APPS
from e2e.runner.scenario import Action, Check, CheckFailed, CheckPending, Evidence, ScenarioContext
from grid.contract.overlay import Admission, Candidate, Overlay
from grid.contract.reasons import OverlayRejected, RejectReason

type OverlayCondition = Callable[[Overlay], str | None]
"""A test of an overlay, which returns None if it passes, or else a description of the mismatch."""

SIMULATORS = "app in (sim, sim-a, sim-b)"


def has_status(name: str, status: int = 200) -> Check:
    """Return a check that the response which an earlier step stored as *name* has this HTTP *status*."""

    def check(run: ScenarioContext) -> Evidence:
        response: HttpResponse = run.recall(name)
        if response.status != status:
            raise CheckFailed(
                f"status {response.status}, expected {status}: {response.error or response.body[:200]!r}"
            )
        facts = {
            "status": status,
            "request_id": response.request_id,
            "took_ms": round(response.took_s * 1e3, 1),
        }
        return Evidence(
            f"the response status is {status}", f"{status} in {response.took_s * 1e3:.0f} ms", facts
        )

    return check


def handled_by(name: str, site: str) -> Check:
    """Return a check that the edge's log and a simulator's log both trace a request to *site*.

    The request is the one whose response an earlier step stored as *name*.
    """

    def check(run: ScenarioContext) -> Evidence:
        response: HttpResponse = run.recall(name)
        if not response.request_id:
            raise CheckFailed(f"the response {name!r} has no request ID")
        decision = _with_id(run.lab.log(f"grid-edge-{run.memory.get('edge', US)}"), response.request_id)
        if decision is None:
            raise CheckPending("the edge's log does not have the request")
        if not str(decision.get("cluster", "")).startswith(f"gateway-{site}"):
            raise CheckFailed(f"the edge sent it to {decision.get('cluster')}, expected {site}")
        served = _with_id(run.lab.pod_log(site, SIMULATORS), response.request_id)
        if served is None:
            raise CheckPending(f"no simulator in {site} has the request in its log")
        facts = {
            "request_id": response.request_id,
            "cluster": decision["cluster"],
            "reason": decision.get("reason"),
            "provider": served["provider"],
        }
        return Evidence(
            f"{site} served the request", f"{served['provider']} via {decision['cluster']}", facts
        )

    return check


def overlay(claim: str, mismatch: OverlayCondition, edge: str = US) -> Check:
    """Return a check that the operator's latest overlay for *edge* meets a condition.

    *mismatch* returns None if it does. The check stores the revision, for `edge_has_revision`.
    """

    def check(run: ScenarioContext) -> Evidence:
        try:
            found = run.lab.read_overlay(edge)
        except (LabUnavailable, OverlayRejected) as missing:
            raise CheckPending(str(missing)) from missing
        instead = mismatch(found)
        if instead is not None:
            raise CheckPending(f"revision {found.revision}: {instead}")
        run.memory["revision"] = found.revision
        return Evidence(claim, f"revision {found.revision}", {"revision": found.revision})

    return check


def closed_to_new(site: str, *, names: Collection[str] = ()) -> OverlayCondition:
    """Return an overlay condition: no candidate of *site* admits new sessions.

    With *names*, only those upstream clusters count.
    """

    def mismatch(found: Overlay) -> str | None:
        still = [c for c in _site_candidates(found, site, names) if c.admission is Admission.NEW_AND_EXISTING]
        return f"{', '.join(c.cluster for c in still)} still open to new sessions" if still else None

    return mismatch


def open_to_new(site: str, *, names: Collection[str] = ()) -> OverlayCondition:
    """Return an overlay condition that passes if *site* admits new sessions.

    With *names*, each of those upstream clusters must admit them. Otherwise one candidate of the site is
    enough.
    """

    def mismatch(found: Overlay) -> str | None:
        open_now = {
            c.cluster
            for c in _site_candidates(found, site, names)
            if c.admission is Admission.NEW_AND_EXISTING
        }
        missing = set(names) - open_now if names else (set() if open_now else {site})
        return f"{', '.join(sorted(missing))} not open to new sessions" if missing else None

    return mismatch


def closed_to_all(site: str) -> OverlayCondition:
    """Return an overlay condition: no candidate of *site* admits any request."""

    def mismatch(found: Overlay) -> str | None:
        still = [c for c in found.candidates if c.site == site and c.admission is not Admission.NONE]
        return f"{still[0].cluster} is {still[0].admission}" if still else None

    return mismatch


def ranks_first(site: str) -> OverlayCondition:
    """Return an overlay condition: the best-ranked candidate that admits new sessions is in *site*."""

    def mismatch(found: Overlay) -> str | None:
        best = min(
            (c for c in found.candidates if c.admission is Admission.NEW_AND_EXISTING),
            key=lambda c: c.rank,
            default=None,
        )
        if best is None:
            return "no provider is open to new sessions"
        return None if best.site == site else f"{best.site} comes first"

    return mismatch


_REPEAT_S = 1.0


def revision_changed(edge: str = US) -> Check:
    """Return a check that the operator's overlay revision is above the one `remember_overlay` recorded."""

    def mismatch(run: ScenarioContext) -> OverlayCondition:
        before = run.recall("revision_before")
        return lambda found: None if (found.revision or 0) > before else f"still revision {found.revision}"

    return lambda run: overlay("the overlay's revision changed", mismatch(run), edge)(run)


def sync_has_revision(edge: str = US) -> Check:
    """Check that overlay-sync has written the revision that the last `overlay` check saw, or a later one."""

    def check(run: ScenarioContext) -> Evidence:
        wanted = run.recall("revision")
        reported = run.lab.sync_status(edge)
        revision = reported.get("revision")
        if not str(revision).isdigit() or int(revision) < wanted:
            raise CheckPending(f"overlay-sync is at revision {revision}, expected {wanted}")
        return Evidence("overlay-sync wrote the overlay", f"revision {revision}", {"revision": revision})

    return check


def edge_has_revision(edge: str = US) -> Check:
    """Check that the edge serves the revision that the last `overlay` check saw, or a later one."""

    def check(run: ScenarioContext) -> Evidence:
        wanted = run.recall("revision")
        status = run.lab.edge_status(edge)
        serving = status.serving
        if serving is None or (serving.revision or 0) < wanted:
            raise CheckPending(f"the edge serves revision {serving and serving.revision}, expected {wanted}")
        return Evidence(
            "the edge serves the overlay",
            f"revision {serving.revision}",
            {"digest": serving.digest},
        )

    return check


def serves_last_good(run: ScenarioContext) -> Evidence:
    """Check that the us-east edge still serves a valid overlay, after it was given a corrupt one.

    That is the overlay that `remember_overlay` recorded, or a newer one from the operator. A newer one is
    allowed because load can reorder the ranks.
    """
    before = run.recall("revision_before")
    good = {(n.revision, n.overlay.digest) for n in run.revisions if n.overlay and n.revision > before}
    good.add((before, run.recall("digest_before")))
    serving = run.lab.edge_status().serving
    if serving is None or (serving.revision, serving.digest) not in good:
        raise CheckPending(
            f"the edge replaced revision {before} with an overlay that the operator did not render"
        )
    return Evidence("the last good overlay stays in use", f"revision {serving.revision}")


def edge_rejected(
    edge: str = US, *, reason: RejectReason | None = None, repeat: Action | None = None
) -> Check:
    """Return a check that the edge has rejected an overlay since `remember_overlay` ran.

    With *reason*, its last rejection must have that reason. *repeat* is an action that corrupts the overlay
    file again. It runs about once a second while the check is retried, because overlay-sync may repair the
    file before the edge reads it.
    """

    def check(run: ScenarioContext) -> Evidence:
        before = run.recall("rejections_before")
        status = run.lab.edge_status(edge)
        reported = "" if status.last_rejection is None else str(status.last_rejection.reason)
        if status.rejections <= before or (reason is not None and reported != reason):
            last, now = run.memory.setdefault("corrupted at", time.monotonic()), time.monotonic()
            if repeat is not None and now - last > _REPEAT_S:
                run.memory["corrupted at"] = now
                repeat(run)
            wanted = f", expected {reason}" if reason is not None else ""
            raise CheckPending(
                f"{status.rejections} rejections, {before} before, the last for {reported}{wanted}"
            )
        run.memory.pop("corrupted at", None)
        return Evidence(
            "the edge rejected the overlay", reported, {"reason": reported, "rejections": status.rejections}
        )

    return check


def baseline_exists(services: Collection[str]) -> Check:
    """Return a check that `remember_processes` recorded a running process for each of *services*."""

    def check(run: ScenarioContext) -> Evidence:
        marked = run.recall("marked")
        missing = [name for name in services if not marked.get(name, {}).get("pid")]
        if missing:
            raise CheckPending(f"{', '.join(missing)} is not running")
        facts = {name: marked[name] for name in sorted(services)}
        seen = "; ".join(
            f"{name} {process['id']}, PID {process['pid']}, restarted {process['restarts']} times, "
            f"since {_start_time(process)}"
            for name, process in facts.items()
        )
        return Evidence("ID, PID, start time and restart count are recorded", seen, facts)

    return check


def _start_time(process: Mapping[str, Any]) -> str:
    return datetime.fromtimestamp(process["started_at"], UTC).isoformat(timespec="milliseconds")


def no_ready_pods(*names: str) -> Check:
    """Check that no pod of these Deployments (`cluster/namespace/deployment/name`) is ready."""

    def check(run: ScenarioContext) -> Evidence:
        for workload in names:
            cluster, _, _, name = workload.split("/")
            found = run.lab.kube(cluster).get(f"{APPS}/deployments/{name}")
            if found is None:
                raise CheckFailed(f"there is no Deployment {name} in {cluster}")
            ready = found.get("status", {}).get("readyReplicas", 0)
            if ready:
                raise CheckPending(f"{cluster}/{name} has {ready} ready pods")
        return Evidence("the Deployments have no ready pods", ", ".join(names))

    return check


def nothing_restarted(services: Collection[str]) -> Check:
    """Return a check that none of *services* has restarted since `remember_processes` ran.

    It compares their ID, PID, start time and restart count.
    """

    def check(run: ScenarioContext) -> Evidence:
        for change in run.lab.api.changed_services(EVIDENCE_MARK):
            if change.service in services:
                raise CheckPending(f"{change.service}: {change.field} {change.before} -> {change.after}")
        return Evidence(
            "identity, PID, start time and restart count are unchanged", ", ".join(sorted(services))
        )

    return check


def no_rollout(cluster: str, kind: str, name: str) -> Check:
    """Check that a workload's image, revision and restartedAt are as `remember_workloads` recorded."""

    def check(run: ScenarioContext) -> Evidence:
        before = run.recall(f"workload {cluster}/{kind}/{name}")
        now = run.lab.workload(cluster, kind, name)
        if now != before:
            raise CheckPending(f"{cluster}/{kind}/{name}: {before} -> {now}")
        return Evidence(f"{cluster}/{kind}/{name} was neither rolled out nor restarted", str(now))

    return check


def error_code(name: str, code: str) -> Check:
    """Return a check that the response stored as *name* is an OpenAI-style error with this *code*."""

    def check(run: ScenarioContext) -> Evidence:
        response: HttpResponse = run.recall(name)
        try:
            error = json.loads(response.body)["error"]
        except (ValueError, KeyError, TypeError) as invalid:
            raise CheckPending(f"no error object: {response.body[:200]!r}") from invalid
        if error.get("code") != code:
            raise CheckPending(f"code {error.get('code')}, expected {code}")
        return Evidence(f"the error code is {code}", str(error.get("message"))[:120])

    return check


def ready(edge: str, *, wanted: bool) -> Check:
    """Return a check that *edge* reports itself as ready or, if *wanted* is false, as not ready."""

    def check(run: ScenarioContext) -> Evidence:
        status = run.lab.edge_status(edge)
        if status.ready is not wanted:
            raise CheckPending(f"ready is {status.ready} ({', '.join(map(str, status.not_ready))})")
        word = "ready" if wanted else f"not ready: {', '.join(map(str, status.not_ready))}"
        return Evidence(f"the edge is {'ready' if wanted else 'out of rotation'}", word)

    return check


def _site_candidates(found: Overlay, site: str, names: Collection[str]) -> list[Candidate]:
    return [c for c in found.candidates if c.site == site and (not names or c.cluster in names)]


def _with_id(lines: list[dict[str, Any]], request_id: str) -> dict[str, Any] | None:
    return next((line for line in reversed(lines) if line.get("request_id") == request_id), None)
