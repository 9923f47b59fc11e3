"""Actions on a lab: requests, faults and their reversal. Faults are marked on the timeline."""

from __future__ import annotations

import json
import os
import tempfile
import time
from collections.abc import Collection, Mapping
from pathlib import Path

from e2e.lab.grid_lab import CONTROL, MARK, MODEL, UPSTREAM_OF, US, Lab
from e2e.lab.kube import GRID
from e2e.runner.observations import Kill
from e2e.runner.scenario import Act, Broken, Run


def both(*acts: Act) -> Act:
    """One after the other."""

    def act(run: Run) -> None:
        for each in acts:
            each(run)

    return act


def ask(
    name: str,
    *,
    edge: str = US,
    model: str = MODEL,
    session: str | None = None,
    headers: Mapping[str, str] | None = None,
    key: str | None = None,
) -> Act:
    """One request to an edge; its answer is remembered under *name*."""

    def act(run: Run) -> None:
        client = run.lab.client(edge)
        run.memory["edge"] = edge
        session_id = None if session is None else run.session_id(session)
        run.memory[name] = client.chat(model, session=session_id, headers=headers, key=key)
        client.connection.close()

    return act


def remember_processes(run: Run) -> None:
    """Record every service's ID, PID, start time and restart count. Call once per scenario."""
    run.memory["marked"] = run.lab.forge.data("evidence", "mark", MARK)["services"]


def remember_overlay(run: Run) -> None:
    """Record the overlay that the edge serves, and how many it has rejected."""
    status = run.lab.edge_status()
    if status.serving is None or status.serving.revision is None:
        raise Broken(f"the edge has no overlay: {', '.join(map(str, status.not_ready))}")
    run.memory["revision_before"] = status.serving.revision
    run.memory["digest_before"] = status.serving.digest
    run.memory["rejections_before"] = status.rejections


def remember_workloads(workloads: Collection[tuple[str, str]]) -> Act:
    """(cluster, Deployment): what a rollout would change."""

    def act(run: Run) -> None:
        for cluster, name in workloads:
            seen = run.lab.workload(cluster, "deployment", name)
            run.memory[f"workload {cluster}/deployment/{name}"] = seen

    return act


def fault(how: str, *names: str) -> Act:
    """`praxis-forge fault stop|kill` on workloads, services or clusters, in one command. It counts from
    the instant at which the last of them was begun, as Forge's journal has it."""

    def act(run: Run) -> None:
        run.memory.setdefault("faulty", set()).update(names)
        faults = run.lab.forge.data("fault", how, *names)["faults"]
        if how == "kill":
            run.kills.extend(Kill(UPSTREAM_OF[f["name"]], f["at"], time.time()) for f in faults)
        at = max(f["at"] for f in faults)
        run.mark("fault", f"{how} {', '.join(_short(name) for name in names)}", at)

    return act


def _short(name: str) -> str:
    """`provider-east/sim-a` of a workload's whole name."""
    parts = name.split("/")
    return name if len(parts) < 3 else f"{parts[0]}/{parts[-1]}"


def restore(*names: str) -> Act:
    """Ends faults."""

    def act(run: Run) -> None:
        run.mark("fault", f"restore {', '.join(map(_short, names))}")
        run.lab.forge("fault", "restore", *names)
        run.memory.get("faulty", set()).difference_update(names)

    return act


def restore_all(run: Run) -> None:
    """Ends every fault that this run began."""
    names = sorted(run.memory.get("faulty", ()))
    if names:
        restore(*names)(run)


def patch_overlay(text: str, edge: str = US) -> Act:
    """Writes something else into the overlay's ConfigMap, behind the operator's back."""

    def act(run: Run) -> None:
        run.mark("fault", "corrupt the overlay ConfigMap")
        run.lab.kube(CONTROL).merge(run.lab.overlay_path(edge), {"data": {"grid-config.json": text}})

    return act


def replace_overlay_file(text: str, edge: str = US) -> Act:
    """Puts another file in the place of the one the edge reads, by rename as overlay-sync does."""

    def act(run: Run) -> None:
        run.mark("fault", "corrupt the overlay file")
        replace_file(run.lab.overlay_file(edge), text)

    return act


def replace_file(path: Path, text: str) -> None:
    """By rename, so that nobody reads half of it; with the mode the old one had."""
    mode = path.stat().st_mode & 0o777 if path.exists() else 0o644
    handle, name = tempfile.mkstemp(dir=path.parent)
    with os.fdopen(handle, "w", encoding="utf-8") as file:
        file.write(text)
    Path(name).chmod(mode)
    Path(name).replace(path)


def tampered(lab: Lab, edge: str = US) -> str:
    """The overlay in force with one word changed: its digest does not fit any more."""
    found = lab.kube(CONTROL).get(lab.overlay_path(edge))
    if found is None:
        raise Broken("there is no overlay to change")
    document = json.loads(found["data"]["grid-config.json"])
    document["content_digest"] = "sha256:" + "0" * 64
    return json.dumps(document)


def set_drain(mode: str | None, *providers: tuple[str, str]) -> Act:
    """Set `trafficPolicy.drain` on (cluster, InferenceProvider) pairs; None removes the policy."""

    def act(run: Run) -> None:
        policy = None if mode is None else {"drain": mode}
        for cluster, name in providers:
            run.lab.kube(cluster).merge(
                f"{GRID}/inferenceproviders/{name}", {"spec": {"trafficPolicy": policy}}
            )

    return act
