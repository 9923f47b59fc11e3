"""The rows of `cluster list`."""

from __future__ import annotations

from dataclasses import dataclass

from forge.plan.values import Observed


@dataclass(frozen=True, slots=True)
class ClusterSummary:
    """A cluster's live state, connection details (empty if unavailable) and load-balancer pool."""

    name: str
    full_name: str
    live: Observed | None
    context: str = ""
    server: str = ""
    kubeconfig: str = ""
    pool: str = ""
