"""Format `cluster list` as text and JSON."""

from collections.abc import Sequence
from typing import Any

from forge.plan.reports.clusters import ClusterSummary
from forge.render.details import detail_text
from forge.render.status import table
from forge.render.style import Style


def clusters_lines(lines: Sequence[ClusterSummary], style: Style) -> tuple[str, ...]:
    if not lines:
        return ("This lab has no clusters.",)
    rows = [(line.name, _state(line), line.full_name, line.server or "-", line.pool or "-") for line in lines]
    heads = ("CLUSTER", "STATE", "NAME", "API", "POOL")
    details = [f"! {line.name}: {_detail(line)}" for line in lines if _detail(line)]
    return (*table([heads, *rows], style), *details)


def _detail(line: ClusterSummary) -> str:
    if line.is_name_taken:
        return f"the kind cluster {line.full_name} is no longer this lab's, so Forge leaves it alone"
    return detail_text(line.live.detail) if line.live else ""


def _state(line: ClusterSummary) -> str:
    return "gone" if line.live is None else line.live.phase.value


def clusters_json(lines: Sequence[ClusterSummary]) -> dict[str, Any]:
    return {
        "clusters": [
            {
                "name": line.name,
                "fullName": line.full_name,
                "state": _state(line),
                "detail": _detail(line),
                "id": line.live.id if line.live else "",
                "context": line.context,
                "server": line.server,
                "kubeconfig": line.kubeconfig,
                "pool": line.pool,
            }
            for line in lines
        ]
    }
