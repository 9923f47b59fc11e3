"""Read and write a cluster's Corefile. A forwarded zone may outlive the step that added it."""

from __future__ import annotations

import threading

from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.stack.conditions import WaitState, evaluate_condition, parse_condition
from forge.stack.corefile import without_zone

_KEY = "Corefile"
_RESTART_ANNOTATION = "dev.praxis.forge/corefile"
_REMOVAL = threading.Lock()
"""Removed steps are cleaned up in parallel, and their zones share one Corefile."""


def remove_zone(zone: str, kube: Kube, context: ApplyContext) -> None:
    with _REMOVAL:
        before = read_corefile(kube) or ""
        if (after := without_zone(before, zone)) != before:
            write_corefile(after, kube, context.tools.now(), context.cancel)


def read_corefile(kube: Kube) -> str | None:
    found = kube.get("v1", "ConfigMap", "kube-system", "coredns")
    return None if found is None else str((found.get("data") or {}).get(_KEY, ""))


def write_corefile(corefile: str, kube: Kube, time_s: float, cancel: Cancel) -> None:
    """Save the Corefile, roll CoreDNS and wait up to a minute. The old pod serves meanwhile."""
    kube.patch("v1", "ConfigMap", "kube-system", "coredns", {"data": {_KEY: corefile}})
    if kube.get("apps/v1", "Deployment", "kube-system", "coredns") is None:
        return
    stamp = {_RESTART_ANNOTATION: f"{time_s:.0f}"}
    change = {"spec": {"template": {"metadata": {"annotations": stamp}}}}
    kube.patch("apps/v1", "Deployment", "kube-system", "coredns", change)
    condition, left = parse_condition("available"), 60.0
    while left > 0 and not cancel.wait(0.2):
        now = kube.get("apps/v1", "Deployment", "kube-system", "coredns")
        if now is not None and evaluate_condition(condition, [now]).state is WaitState.MET:
            return
        left -= 0.2
