"""Actions on a lab: requests, faults and their reversal. Faults are marked on the timeline."""

import json
import time
from collections.abc import Collection, Mapping
from dataclasses import asdict
from pathlib import Path

from e2e.lab.grid_lab import CONTROL, EVIDENCE_MARK, MODEL, UPSTREAM_OF, US, GridLab
from e2e.lab.kube import GRID
from e2e.runner.observations import ProviderKill
from e2e.runner.scenario import Action, CheckFailed, ScenarioContext
from grid import atomic


def in_order(*sequence: Action) -> Action:
    """Combine actions into one that runs them in sequence."""

    def action(run: ScenarioContext) -> None:
        for each in sequence:
            each(run)

    return action


def send_request(
    name: str,
    *,
    edge: str = US,
    model: str = MODEL,
    session: str | None = None,
    headers: Mapping[str, str] | None = None,
    key: str | None = None,
) -> Action:
    """Return an action that sends one chat request to an edge, and stores the response as *name*."""

    def action(run: ScenarioContext) -> None:
        client = run.lab.client(edge)
        run.memory["edge"] = edge
        session_id = None if session is None else run.session_id(session)
        run.memory[name] = client.chat(model, session=session_id, headers=headers, key=key)
        client.connection.close()

    return action


def remember_processes(run: ScenarioContext) -> None:
    """Record every service's ID, PID, start time and restart count. Call once per scenario."""
    run.memory["marked"] = asdict(run.lab.api.mark_services(EVIDENCE_MARK))["services"]


def remember_overlay(run: ScenarioContext) -> None:
    """Record the overlay that the us-east edge serves, and how many overlays it has rejected."""
    status = run.lab.edge_status()
    if status.serving is None or status.serving.revision is None:
        raise CheckFailed(f"the edge has no overlay: {', '.join(map(str, status.not_ready))}")
    run.memory["revision_before"] = status.serving.revision
    run.memory["digest_before"] = status.serving.digest
    run.memory["rejections_before"] = status.rejections


def remember_workloads(workloads: Collection[tuple[str, str]]) -> Action:
    """Return an action that records the rollout state of (cluster, Deployment) pairs, for `no_rollout`."""

    def action(run: ScenarioContext) -> None:
        for cluster, name in workloads:
            seen = run.lab.workload(cluster, "deployment", name)
            run.memory[f"workload {cluster}/deployment/{name}"] = seen

    return action


def fault(how: str, *names: str) -> Action:
    """Return an action that stops or kills (*how*) the fault targets *names*.

    `stop` takes workloads, services or clusters, and `kill` only the two simulators of provider-east. The
    action marks the timeline with the time that Forge recorded for the last target, and measurements start
    there.
    """

    def action(run: ScenarioContext) -> None:
        faults = getattr(run.lab.api.fault, how)(*names).faults
        run.memory.setdefault("faulty", set()).update(names)
        if how == "kill":
            run.kills.extend(ProviderKill(UPSTREAM_OF[f.name], f.at, time.time()) for f in faults)
        at = max(f.at for f in faults)
        run.mark("fault", f"{how} {', '.join(_short(name) for name in names)}", at)

    return action


def _short(name: str) -> str:
    """Shorten a workload's full name to `provider-east/sim-a`."""
    parts = name.split("/")
    return name if len(parts) < 3 else f"{parts[0]}/{parts[-1]}"


def restore(*names: str) -> Action:
    """Return an action that ends the injected faults of the targets with these *names*."""

    def action(run: ScenarioContext) -> None:
        # A fault that no background request has met proves nothing, and fails the traffic verdict.
        run.await_requests()
        run.mark("fault", f"restore {', '.join(map(_short, names))}")
        run.lab.api.fault.restore(*names)
        run.memory.get("faulty", set()).difference_update(names)

    return action


def restore_all(run: ScenarioContext) -> None:
    """End every fault that this scenario has injected and not yet restored."""
    names = sorted(run.memory.get("faulty", ()))
    if names:
        restore(*names)(run)


def patch_overlay(text: str, edge: str = US) -> Action:
    """Return an action that overwrites an edge's overlay in its ConfigMap, bypassing the operator."""

    def action(run: ScenarioContext) -> None:
        run.mark("fault", "corrupt the overlay ConfigMap")
        run.lab.kube(CONTROL).merge(run.lab.overlay_path(edge), {"data": {"grid-config.json": text}})

    return action


def replace_overlay_file(text: str, edge: str = US) -> Action:
    """Return an action that replaces the overlay file that an edge reads, by rename as overlay-sync does."""

    def action(run: ScenarioContext) -> None:
        run.mark("fault", "corrupt the overlay file")
        replace_file(run.lab.overlay_file(edge), text)

    return action


def replace_file(path: Path, text: str) -> None:
    """Replace a file atomically and keep its mode."""
    mode = path.stat().st_mode & 0o777 if path.exists() else 0o644
    atomic.write(path, text.encode(), mode)


def overlay_with_wrong_digest(lab: GridLab, edge: str = US) -> str:
    """Return the current overlay with an invalid content digest."""
    found = lab.kube(CONTROL).get(lab.overlay_path(edge))
    if found is None:
        raise CheckFailed("the overlay ConfigMap does not exist")
    document = json.loads(found["data"]["grid-config.json"])
    document["content_digest"] = "sha256:" + "0" * 64
    return json.dumps(document)


def set_drain(mode: str | None, *providers: tuple[str, str]) -> Action:
    """Return an action that sets `trafficPolicy.drain` to *mode* on (cluster, InferenceProvider) pairs.

    A *mode* of None removes the whole `trafficPolicy`.
    """

    def action(run: ScenarioContext) -> None:
        policy = None if mode is None else {"drain": mode}
        for cluster, name in providers:
            run.lab.kube(cluster).merge(
                f"{GRID}/inferenceproviders/{name}", {"spec": {"trafficPolicy": policy}}
            )

    return action
